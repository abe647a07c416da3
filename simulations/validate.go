package simulations

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// Limits on the size of a drill. A fleet of 200 regions with 1,000 pods each is twenty times the largest
// tested fleet. Anything larger is probably a typo and would exhaust memory.
const (
	maxFor      = 24 * time.Hour
	maxRegions  = 200
	maxPods     = 1000
	maxSlots    = 4096
	maxAgents   = 100
	maxPrefixes = 4_000_000
	maxItems    = 1000 // for all other lists
)

// checker validates a drill.
type checker struct {
	drill *Drill
	// fail records a problem with the key at path, and how to correct it.
	fail func(path, what, remedy string)
	// given reports whether a key is set: present in the file or, for a drill built in Go,
	// non-zero.
	given func(path string, set bool) bool
}

// require records an error unless ok, and returns ok.
func (c *checker) require(ok bool, path, what, remedy string) bool {
	if !ok {
		c.fail(path, what, remedy)
	}
	return ok
}

func (c *checker) all() {
	d := c.drill
	c.require(d.Name != "", "name", "is empty", "use the file name without its extension")
	if c.require(d.For > 0 && d.For <= maxFor, "for", fmt.Sprintf("is %s", d.For), "use a duration from 1s to 24h") {
		c.require(d.For%time.Second == 0 && d.Warm%time.Second == 0, "for", "for and warm must be whole seconds", "round them, because results are counted per second")
	}
	c.require(d.Warm >= 0 && d.Warm < d.For, "warm", fmt.Sprintf("is %s, and the drill lasts %s", d.Warm, d.For), "use a warm-up from 0s to less than the drill's duration")
	c.world()
	c.providers()
	c.clients()
	c.load()
	c.recorded()
	if c.items("timeline", len(d.Timeline)) {
		for i := range d.Timeline {
			c.fault(fmt.Sprintf("timeline[%d]", i), &d.Timeline[i])
		}
	}
	if c.items("want", len(d.Want)) {
		for i := range d.Want {
			c.expectation(fmt.Sprintf("want[%d]", i), &d.Want[i])
		}
	}
}

// items checks the length of a list, and reports whether it is within the limit.
func (c *checker) items(path string, n int) bool {
	return c.require(n <= maxItems, path, fmt.Sprintf("has %d items, more than %d", n, maxItems), "split the drill")
}

func (c *checker) world() {
	w := &c.drill.World
	c.require(len(w.Regions) > 0, "world.regions", "has no region", "add one, like \"- {name: eu, at: aws/eu-west-1}\"")
	if !c.require(len(w.Regions) <= maxRegions, "world.regions", fmt.Sprintf("has %d regions, more than %d", len(w.Regions), maxRegions), "remove some regions") {
		return
	}
	names := map[string]bool{}
	for i := range w.Regions {
		path := fmt.Sprintf("world.regions[%d]", i)
		c.unique(names, path+".name", string(w.Regions[i].Name))
		c.region(path, &w.Regions[i])
	}
	c.require(len(w.Directors) > 0, "world.directors", "has no director", "add one, like \"- {name: ns1, at: eu}\", or remove the key to get up to three by default")
	if !c.items("world.directors", len(w.Directors)) {
		return
	}
	for i, director := range w.Directors {
		path := fmt.Sprintf("world.directors[%d]", i)
		// Regions and directors share a namespace, because a partition can name either.
		c.unique(names, path+".name", director.Name)
		c.require(director.Name != "", path+".name", "is empty", "name it, like ns1")
		if c.given("world.directors", true) {
			c.place(path+".at", director.At) // default directors are at regions, whose locations are checked above
		}
	}
	c.require(w.TTL >= 0 && w.TTL <= time.Hour, "world.ttl", fmt.Sprintf("is %s", w.TTL), "use a TTL from 0s to 1h (default 5s)")
	c.require(w.Network.Jitter >= 0 && w.Network.Jitter <= time.Minute, "world.network.jitter", fmt.Sprintf("is %s", w.Network.Jitter), "use a last-mile RTT from 0s to 1m")
	c.fraction("world.network.loss", w.Network.Loss)
}

func (c *checker) providers() {
	for i, p := range c.drill.World.Providers {
		path := fmt.Sprintf("world.providers[%d]", i)
		c.require(p.Name != "", path+".name", "is empty", "name it, like acme")
		c.require(p.Concurrency >= 0, path+".concurrency", fmt.Sprintf("is %d", p.Concurrency), "use a number of requests, or 0 for no limit")
		c.geographies(path+".geographies", p.Geographies)
	}
}

func (c *checker) geographies(path string, labels []string) {
	if err := core.CheckGeographies(labels); err != nil {
		what, remedy, _ := strings.Cut(err.Error(), "; ")
		c.fail(path, what, remedy)
	}
}

func (c *checker) unique(seen map[string]bool, path, name string) {
	c.require(!seen[name] || name == "", path, fmt.Sprintf("%q is already in use", name), "give each region and director a unique name")
	seen[name] = true
}

func (c *checker) region(path string, r *Region) {
	if err := r.Name.Validate(); err != nil {
		c.fail(path+".name", err.Error(), "use a DNS label, like eu-west")
	}
	if _, err := places.Lookup(r.At); err != nil {
		c.badPlace(path+".at", err)
	}
	c.geographies(path+".geographies", r.Geographies)
	c.between(path+".agents", r.Agents, 1, maxAgents)
	c.require(len(r.Models) > 0, path+".models", "has no model", "add one, like \"- {name: llama}\", or remove the line")
	seen := map[string]bool{}
	for i, m := range r.Models {
		at := fmt.Sprintf("%s.models[%d]", path, i)
		if c.require(m.Name != "", at+".name", "is empty", "name the model, like llama") {
			c.require(!seen[string(m.Name)], at+".name", fmt.Sprintf("%q is listed twice", m.Name), "list each model once, with all its pods")
		}
		seen[string(m.Name)] = true
		c.between(at+".pods", m.Pods, 0, maxPods)
		c.between(at+".slots", m.Slots, 1, maxSlots)
		c.require(!m.NextBatch || !m.LearnSlots, at+".next_batch", "is set together with learn_slots", "remove one of them")
		c.oneOf(at+".gpu", m.GPU, GPUs)
		c.speed(at+".speed", m.Speed)
		c.require(m.ColdStart >= 0, at+".cold_start", "is negative", "use a duration such as 90s")
		c.require(m.Withholds >= 0 && m.Withholds < 1, at+".withholds", "is out of range", "use a share from 0 to below 1")
		if m.Balance != "" {
			c.oneOf(at+".balance", m.Balance, balance.Names())
		}
	}
	if a := r.Autoscale; a != nil {
		path += ".autoscale"
		c.between(path+".min", a.Min, 0, maxPods)
		c.between(path+".max", a.Max, max(1, a.Min), maxPods)
		c.require(a.Target > 0, path+".target", "is 0", "set a target slot utilization above 0, like 0.7")
		c.duration(path+".start", a.Start)
		c.duration(path+".stabilise", a.Stabilise)
	}
}

func (c *checker) speed(path string, s *Speed) {
	if s == nil {
		return
	}
	c.require(s.First > 0 && s.First <= maxFor, path+".first", fmt.Sprintf("is %s", s.First), "use the time to the first token on an idle pod, like 50ms")
	c.require(s.Prompt >= 0 && s.Prompt <= time.Hour, path+".prompt", fmt.Sprintf("is %s", s.Prompt), "use the time for each input token, like 80us")
	c.require(s.FirstCrowd >= 0 && s.FirstCrowd <= 1, path+".first_crowd", fmt.Sprintf("is %g", s.FirstCrowd), "use a fraction from 0 to 1")
	c.duration(path+".token", s.Token)
	c.duration(path+".crowd", s.Crowd)
}

func (c *checker) recorded() {
	if c.drill.Recorded == nil {
		return
	}
	for i, p := range c.drill.Recorded.Peaks {
		path := fmt.Sprintf("recorded.peaks[%d]", i)
		c.rate(path+".rate", p.Rate)
		for k, r := range p.Regions {
			at := fmt.Sprintf("%s.regions[%d]", path, k)
			c.between(at+".pods", r.Pods, 0, maxPods)
			c.rate(at+".rate", r.Rate)
		}
	}
}

func (c *checker) rate(path string, rate float64) {
	c.require(rate >= 0 && rate <= 1e6, path, fmt.Sprintf("is %g", rate), "use 0 to 1000000 requests per second")
}

func (c *checker) clients() {
	clients := &c.drill.Clients
	c.require(len(clients.Places) > 0, "clients.places", "is empty", "write \"places: world\", or a list like \"- {at: IE, weight: 5}\"")
	if c.items("clients.places", len(clients.Places)) {
		for i, p := range clients.Places {
			path := fmt.Sprintf("clients.places[%d]", i)
			c.place(path+".at", p.At)
			c.require(p.Weight > 0, path+".weight", fmt.Sprintf("is %d", p.Weight), "use a positive weight, such as the population")
		}
	}
	c.between("clients.prefixes", clients.Prefixes, 1, maxPrefixes)
	total := core.Permille(0)
	if c.items("clients.resolvers", len(clients.Resolvers)) {
		for i, r := range clients.Resolvers {
			c.resolver(fmt.Sprintf("clients.resolvers[%d]", i), r)
			total += r.Share
		}
	}
	c.require(total == core.Whole, "clients.resolvers", "shares add up to "+formatPermille(total, ""), "make them add up to 1")
	sdk := clients.SDK
	c.oneOf("clients.sdk.by", sdk.By, []string{"dns", "redirect", "route", "connect"})
	if sdk.Name != "" {
		c.oneOf("clients.sdk.name", sdk.Name, []string{"model", "zone"})
	}
	c.between("clients.sdk.retries", sdk.Retries, 0, 100)
	c.duration("clients.sdk.reuse", sdk.Reuse)
	c.duration("clients.sdk.backoff", sdk.Backoff)
	c.require(sdk.Connect > 0, "clients.sdk.connect", fmt.Sprintf("is %s", sdk.Connect), "set a positive connect timeout, like 2s")
	c.require(sdk.First > 0, "clients.sdk.first", fmt.Sprintf("is %s", sdk.First), "set a positive first-byte timeout, like 30s")
}

func (c *checker) resolver(path string, r Resolver) {
	if r.Kind != "" {
		c.oneOf(path+".kind", r.Kind, Kinds())
	}
	c.require(r.Share > 0, path+".share", "is 0", "set the fraction of clients that use this resolver, like 0.2")
	c.fraction(path+".share", r.Share)
	c.between(path+".clients", r.Clients, 0, maxPrefixes)
	if r.At != "" {
		c.place(path+".at", r.At)
	}
	c.duration(path+".cap", r.Cap)
	c.duration(path+".floor", r.Floor)
	c.require(r.Cap == 0 || r.Cap >= r.Floor, path+".cap", fmt.Sprintf("is %s, below the floor of %s", r.Cap, r.Floor), "raise cap or lower floor")
	c.duration(path+".stale", r.Stale)
}

func (c *checker) load() {
	c.require(len(c.drill.Load) > 0, "load", "is empty", "add an item, like \"- {fill: 0.5}\", or remove the line")
	if !c.items("load", len(c.drill.Load)) {
		return
	}
	for i, l := range c.drill.Load {
		path := fmt.Sprintf("load[%d]", i)
		c.model(path+".model", l.Model, "")
		labelled := slices.ContainsFunc(c.drill.World.Regions, func(r Region) bool { return slices.Contains(r.Geographies, l.Geography) })
		c.require(l.Geography == "" || labelled, path+".geography", fmt.Sprintf("no region has the geography %q", l.Geography), "add it to a region's geographies")
		c.rate(path+".rate", l.Rate)
		recordedRate := l.Shape == "trace" && l.Rate == 0 && l.Fill == 0
		c.require(recordedRate || (l.Rate > 0) != (l.Fill > 0), path, "must set exactly one of rate and fill", "write \"rate: 100\" (requests per second) or \"fill: 0.5\" (fraction of all slots)")
		if l.Priority != "" {
			c.oneOf(path+".priority", l.Priority, []string{"high", "normal", "low"})
		}
		c.oneOf(path+".shape", l.Shape, []string{"constant", "diurnal", "trace"})
		c.require((l.Shape == "trace") == (l.Trace != ""), path+".trace", "must be used together with \"shape: trace\"", "set both or neither")
		c.require(l.Peak >= 1 && l.Peak <= 24, path+".peak", fmt.Sprintf("is %g", l.Peak), "use a peak-to-mean ratio from 1 to 24")
		c.require(l.Day > 0, path+".day", fmt.Sprintf("is %s", l.Day), "use a positive duration, like 4m")
		c.lengths(path+".prompt", l.Prompt)
		c.lengths(path+".answer", l.Answer)
		c.between(path+".shared.prompts", l.Shared.Prompts, 0, 1e6)
		c.between(path+".shared.tokens", l.Shared.Tokens, 0, 1e5)
		c.require(l.Shared.Turns >= 0 && l.Shared.Turns <= 100, path+".shared.turns", fmt.Sprintf("is %g", l.Shared.Turns), "use a mean of 0 to 100 requests per conversation")
		c.fraction(path+".streams", l.Streams)
	}
}

func (c *checker) lengths(path string, l Lengths) {
	c.require(l.Median >= 1 && l.Median <= 1e6, path+".median", fmt.Sprintf("is %g", l.Median), "use 1 to 1000000 tokens")
	c.require(l.Sigma >= 0 && l.Sigma <= 4, path+".sigma", fmt.Sprintf("is %g", l.Sigma), "use a lognormal sigma from 0 to 4 (0.8 is typical)")
}

// model checks that the region serves the model. An empty region means any region.
func (c *checker) model(path string, name core.ModelName, region core.RegionID) {
	var known []string
	for _, r := range c.drill.World.Regions {
		for _, m := range r.Models {
			if (region == "" || r.Name == region) && !slices.Contains(known, string(m.Name)) {
				known = append(known, string(m.Name))
			}
		}
	}
	where := "any region"
	if region != "" {
		where = string(region)
	}
	c.require(slices.Contains(known, string(name)), path, fmt.Sprintf("model %q is not served by %s", name, where), spelling.DidYouMean(string(name), known))
}

func (c *checker) place(path, at string) {
	if _, err := c.drill.Locate(at); err != nil {
		c.badPlace(path, err)
	}
}

// badPlace records an invalid location.
func (c *checker) badPlace(path string, err error) {
	what, remedy, _ := strings.Cut(err.Error(), "; ")
	c.fail(path, what, remedy)
}

func (c *checker) oneOf(path, value string, known []string) {
	c.require(slices.Contains(known, value), path, fmt.Sprintf("unknown value %q", value), spelling.DidYouMean(value, known))
}

func (c *checker) between(path string, n, low, high int) {
	c.require(n >= low && n <= high, path, fmt.Sprintf("is %d", n), fmt.Sprintf("use a number from %d to %d", low, high))
}

func (c *checker) duration(path string, d time.Duration) {
	c.require(d >= 0 && d <= maxFor, path, fmt.Sprintf("is %s", d), "use a duration from 0s to 24h")
}

func (c *checker) fraction(path string, share core.Permille) {
	c.require(share >= 0 && share <= core.Whole, path, "is "+formatPermille(share, ""), "use a fraction from 0 to 1")
}
