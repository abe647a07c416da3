package simulations

import (
	"fmt"
	"reflect"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// bound is one bound of an expectation.
type bound struct {
	key  string
	unit string
	Bound
}

// bounds are those of an expectation that ask something, in the order of its fields.
func (e *Expectation) bounds() []bound {
	var all []bound
	v := reflect.ValueOf(*e)
	for i := range v.NumField() {
		if b, ok := v.Field(i).Interface().(Bound); ok && b.Op != "" {
			tag := v.Type().Field(i).Tag
			all = append(all, bound{tag.Get("yaml"), tag.Get("unit"), b})
		}
	}
	return all
}

// end is where an expectation's span ends.
func (e *Expectation) end(d *Drill) time.Duration {
	if e.To == 0 {
		return d.For
	}
	return e.To
}

func (c *checker) expectation(path string, e *Expectation) {
	d := c.drill
	from, to := path+".from", path+".to"
	if c.want(e.From >= 0 && e.From < d.For, from, fmt.Sprintf("is %s, and the drill ends at %s", e.From, d.For), "start the window before the drill ends") {
		c.want(e.From >= d.Warm, from, fmt.Sprintf("is %s, but the warm-up lasts until %s", e.From, d.Warm), "raise from or lower warm")
	}
	if c.want(e.To >= 0 && e.To <= d.For, to, fmt.Sprintf("is %s, and the drill ends at %s", e.To, d.For), "end the window within the drill, or remove the key") {
		c.want(e.end(d) > e.From, to, fmt.Sprintf("is %s, and the window starts at %s", e.To, e.From), "end the window after it starts")
	}
	c.want(e.From%time.Second == 0 && e.To%time.Second == 0, from, "from and to must be whole seconds", "round them, because results are counted per second")
	bounds := e.bounds()
	c.want(len(bounds) > 0, path, "has no bounds", "add a bound, like \"errors: 0\"")
	ofRegion := false
	for _, b := range bounds {
		ofRegion = ofRegion || b.key == "served" || b.key == "overshoot" || b.key == "turns"
		c.want(b.key != "recovered_within" || e.From > d.Warm, path+".recovered_within", "needs a baseline period between warm and from",
			"set from to the start of the fault, later than warm")
		c.want(b.key != "served" || e.Region != "", path+".served", "requires a region", "add \"region: …\"")
		c.bound(path+"."+b.key, b)
	}
	if e.Region != "" && c.regionNamed(path+".region", string(e.Region)) {
		c.want(ofRegion, path+".region", "applies only to served, overshoot or turns", "remove it, because the other bounds cover the whole fleet")
	}
}

// bound checks one that was made in Go; what was read is in order.
func (c *checker) bound(path string, b bound) {
	again, err := parseBound(b.text(b.unit), b.unit)
	if err != nil || again != b.Bound {
		c.fail(path, fmt.Sprintf("is not a valid bound on %s", unitNames[b.unit]), "use <, <=, =, >= or > and a non-negative value in that unit")
	}
}

// Expectation is what must hold of the requests and regions of a span of a drill. Every
// field that is set must hold. [Recorder] defines each measure exactly.
type Expectation struct {
	From time.Duration `yaml:"from"` // by the arrival of a request
	To   time.Duration `yaml:"to"`   // 0 is the end
	// Region makes Overshoot, Served and Turns speak of one region.
	Region regions.ID `yaml:"region"`

	TTFTp50 Bound `yaml:"ttft_p50" unit:"seconds"` // seconds, with what a client waits before (DNS, connecting, retries)
	TTFTp99 Bound `yaml:"ttft_p99" unit:"seconds"`
	Errors  Bound `yaml:"errors" unit:"count"`      // requests that their client saw fail
	Share   Bound `yaml:"error_share" unit:"share"` // of all
	Cut     Bound `yaml:"cut_streams" unit:"count"` // streams that ended before their end
	// Overshoot is the highest load over slots of any region, of five-second means.
	Overshoot Bound `yaml:"overshoot" unit:"share"`
	// Recovered is when, after From, a second begins from which on no request fails and
	// TTFT p99 is within twice that of before From; in seconds.
	Recovered Bound `yaml:"recovered_within" unit:"seconds"`
	// Served is the share of the requests that a region answers; of Region.
	Served Bound `yaml:"served" unit:"share"`
	// Turns is how often a region's share of the requests changes its direction by more
	// than a tenth of all within the span: oscillation.
	Turns Bound `yaml:"turns" unit:"count"`
	// Repeated is requests that were sent to pods over requests that came.
	Repeated Bound `yaml:"repeated" unit:"share"`
}
