package simulations

import (
	"cmp"
	"fmt"
	"reflect"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// bound is a Bound with its YAML key and unit.
type bound struct {
	key  string
	unit string
	Bound
}

// bounds returns the bounds that are set, in field order.
func (e *Expectation) bounds() []bound {
	var all []bound
	for field, value := range reflect.ValueOf(*e).Fields() {
		if b, ok := reflect.TypeAssert[Bound](value); ok && b.Op != "" {
			all = append(all, bound{field.Tag.Get("yaml"), field.Tag.Get("unit"), b})
		}
	}
	return all
}

// end returns the end of the expectation's window.
func (e *Expectation) end(d *Drill) time.Duration { return cmp.Or(e.To, d.For) }

// expectation checks an expectation's window, bounds and region.
func (c *checker) expectation(path string, e *Expectation) {
	d := c.drill
	from, to := path+".from", path+".to"
	if c.require(e.From >= 0 && e.From < d.For, from, fmt.Sprintf("is %s, and the drill ends at %s", e.From, d.For), "start the window before the drill ends") {
		c.require(e.From >= d.Warm, from, fmt.Sprintf("is %s, but the warm-up lasts until %s", e.From, d.Warm), "raise from or lower warm")
	}
	if c.require(e.To >= 0 && e.To <= d.For, to, fmt.Sprintf("is %s, and the drill ends at %s", e.To, d.For), "end the window within the drill, or remove the key") {
		c.require(e.end(d) > e.From, to, fmt.Sprintf("is %s, and the window starts at %s", e.To, e.From), "end the window after it starts")
	}
	c.require(e.From%time.Second == 0 && e.To%time.Second == 0, from, "from and to must be whole seconds", "round them, because results are counted per second")
	if e.Model != "" {
		c.model(path+".model", e.Model, "")
	}
	bounds := e.bounds()
	c.require(len(bounds) > 0, path, "has no bounds", "add a bound, like \"errors: 0\"")
	usesRegion := false
	for _, b := range bounds {
		usesRegion = usesRegion || b.key == "served" || b.key == "overshoot" || b.key == "turns"
		c.require(b.key != "recovered_within" || e.From > d.Warm, path+".recovered_within", "needs a baseline period between warm and from",
			"set from to the start of the fault, later than warm")
		c.require(b.key != "served" || e.Region != "", path+".served", "requires a region", "add \"region: …\"")
		c.bound(path+"."+b.key, b)
	}
	if e.Region != "" && c.regionNamed(path+".region", string(e.Region)) {
		c.require(usesRegion, path+".region", "applies only to served, overshoot or turns", "remove it, because the other bounds cover the whole fleet")
	}
}

// bound validates a bound built in Go. Parsed bounds are always valid.
func (c *checker) bound(path string, b bound) {
	reparsed, err := parseBound(b.text(b.unit), b.unit)
	if err != nil || reparsed != b.Bound {
		c.fail(path, fmt.Sprintf("is not a valid bound on %s", unitNames[b.unit]), "use <, <=, =, >= or > and a non-negative value in that unit")
	}
}

// Expectation is a set of bounds on a time window of a drill. Every bound that is set must
// hold. [Recorder] defines the measures.
type Expectation struct {
	From time.Duration `yaml:"from"` // by request arrival time
	To   time.Duration `yaml:"to"`   // 0 means the end of the drill
	// Region restricts Overshoot, Served and Turns to one region.
	Region core.RegionID `yaml:"region"`
	// Model restricts the bounds to one model's requests. Overshoot still covers all models.
	Model core.ModelName `yaml:"model"`

	TTFTp50 Bound `yaml:"ttft_p50" unit:"seconds"` // includes DNS, connecting and retries
	TTFTp99 Bound `yaml:"ttft_p99" unit:"seconds"`
	Errors  Bound `yaml:"errors" unit:"count"`      // requests that failed after all retries
	Share   Bound `yaml:"error_share" unit:"share"` // fraction of requests that failed
	Cut     Bound `yaml:"cut_streams" unit:"count"` // truncated responses
	// Overshoot bounds the peak five-second ratio of load to slots.
	Overshoot Bound `yaml:"overshoot" unit:"share"`
	// Recovered bounds the time after From until errors stop and TTFT returns to normal.
	Recovered Bound `yaml:"recovered_within" unit:"seconds"`
	// Served bounds the fraction of requests served by Region.
	Served Bound `yaml:"served" unit:"share"`
	// Turns bounds oscillation: the number of times a region's traffic share reverses by more
	// than 0.1.
	Turns Bound `yaml:"turns" unit:"count"`
	// Repeated bounds the number of pod attempts per request.
	Repeated Bound `yaml:"repeated" unit:"share"`
	// Away bounds the fraction of requests that were not served in the client's nearest region.
	Away Bound `yaml:"away" unit:"share"`
}
