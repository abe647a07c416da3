package simulations

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
)

// Takes lists the required (Needs) and optional (May) keys of a kind of fault, besides "at" and "do".
// "region|director" means exactly one of the two.
type Takes struct {
	Do    Do
	Needs []string
	May   []string
}

// Faults lists every kind of fault with its fields.
var Faults = []Takes{
	{LoseRegion, []string{"region"}, []string{"for"}},
	{HideRegion, []string{"region"}, []string{"for"}},
	{Crash, []string{"region"}, []string{"model", "pods", "for"}},
	{CrashLoop, []string{"region", "every"}, []string{"model", "pods", "for"}},
	{Hang, []string{"region"}, []string{"model", "pods", "for"}},
	{Slow, []string{"region", "by"}, []string{"model", "pods", "for"}},
	{Fail, []string{"region", "share"}, []string{"model", "pods", "for"}},
	{Preempt, []string{"region", "grace"}, []string{"model", "pods", "for"}},
	{Rollout, []string{"region", "every"}, []string{"model"}},
	{Drain, []string{"region"}, []string{"for"}},
	{Weight, []string{"region", "share"}, []string{"for"}},
	{Freeze, nil, []string{"for"}},
	{Scale, []string{"region", "to"}, []string{"model", "for"}},
	{Surge, []string{"by"}, []string{"near", "model", "for"}},
	{Partition, []string{"region|director", "to"}, []string{"for"}},
	{Silence, []string{"region|director"}, []string{"for"}},
	{Weather, nil, []string{"region", "loss", "delay", "for"}},
	{LoseDirector, []string{"director"}, []string{"for"}},
	{LoseResolver, []string{"resolver"}, []string{"for"}},
	{Skew, []string{"region|director", "shift"}, []string{"for"}},
	{PoisonRTT, []string{"region", "by"}, []string{"for"}},
	{Lie, []string{"region", "by"}, []string{"model", "for"}},
	{BadConfig, []string{"region|director"}, nil},
	{Late, []string{"director", "delay"}, []string{"for"}},
	{Upgrade, []string{"region|director"}, []string{"every"}},
	{Stall, []string{"region"}, []string{"model", "pods", "for"}},
	{Invalid, []string{"region", "every"}, []string{"model", "for"}},
	{Fatal, []string{"region"}, []string{"model"}},
	{Link, nil, []string{"region", "to", "mbit", "loss", "for"}},
}

// Dos returns the names of all kinds of fault.
func Dos() []string {
	names := make([]string, len(Faults))
	for i, f := range Faults {
		names[i] = string(f.Do)
	}
	return names
}

// String describes the fault, like "slow region eu by 3 for 20s".
func (f *Fault) String() string {
	words := []string{string(f.Do)}
	for declared, field := range reflect.ValueOf(*f).Fields() {
		key := declared.Tag.Get("yaml")
		if key == "at" || key == "do" || key == "for" || field.IsZero() && !(key == "resolver" && f.Do == LoseResolver) {
			continue
		}
		if share, ok := field.Interface().(core.Permille); ok {
			words = append(words, key, formatPermille(share, ""))
			continue
		}
		words = append(words, key, fmt.Sprint(field.Interface()))
	}
	if f.For > 0 {
		words = append(words, "for", f.For.String())
	}
	return strings.Join(words, " ")
}

// has reports whether the kind of fault accepts the key.
func (t Takes) has(key string) bool {
	return slices.Contains(t.May, key) || slices.ContainsFunc(t.Needs, func(need string) bool {
		return slices.Contains(strings.Split(need, "|"), key)
	})
}

func (c *checker) fault(path string, f *Fault) {
	d := c.drill
	c.require(f.At >= 0 && f.At <= d.For, path+".at", fmt.Sprintf("is %s, and the drill ends at %s", f.At, d.For), "start the fault within the drill")
	c.require(f.For >= 0 && f.For <= d.For-f.At, path+".for", fmt.Sprintf("is %s starting at %s, and the drill ends at %s", f.For, f.At, d.For),
		"shorten the fault, or remove the key to keep it until the end")
	i := slices.IndexFunc(Faults, func(t Takes) bool { return t.Do == f.Do })
	if i < 0 {
		c.fail(path+".do", fmt.Sprintf("unknown fault %q", f.Do), spelling.DidYouMean(string(f.Do), Dos()))
		return
	}
	c.fields(path, f, Faults[i])
	c.references(path, f)
	c.ranges(path, f)
}

// fields checks for missing and inapplicable keys.
func (c *checker) fields(path string, f *Fault, takes Takes) {
	has := map[string]bool{}
	for field, value := range reflect.ValueOf(*f).Fields() {
		key := field.Tag.Get("yaml")
		has[key] = c.given(path+"."+key, !value.IsZero())
		if has[key] && key != "at" && key != "do" && !takes.has(key) {
			c.fail(path+"."+key, "does not apply to "+string(f.Do), "remove it; valid keys are "+strings.Join(slices.Concat(takes.Needs, takes.May), ", "))
		}
	}
	for _, need := range takes.Needs {
		either := strings.Split(need, "|")
		n := 0
		for _, key := range either {
			if has[key] {
				n++
			}
		}
		switch {
		// In a drill built in Go, resolver index 0 is indistinguishable from unset.
		case n == 0 && need != "resolver":
			c.fail(path, string(f.Do)+" needs "+strings.Join(either, " or "), "add the line \""+either[0]+": …\"")
		case n > 1:
			c.fail(path, string(f.Do)+" accepts only one of "+strings.Join(either, " and "), "remove one of the two")
		}
	}
	c.require(f.Do != Weather || has["loss"] || has["delay"], path, "weather needs loss or delay", "add a line like \"loss: 0.1\"")
}

// references checks that the regions, directors, models and pods in a fault exist.
func (c *checker) references(path string, f *Fault) {
	if f.Region != "" {
		if !c.regionNamed(path+".region", string(f.Region)) {
			return // the remaining checks depend on the region
		}
	}
	if f.Director != "" {
		c.named(path+".director", f.Director, "director", c.directors())
	}
	if f.Model != "" {
		c.model(path+".model", f.Model, f.Region)
	}
	if f.Near != "" {
		c.place(path+".near", f.Near)
	}
	c.require(f.Resolver >= 0 && (f.Resolver == 0 || f.Resolver < len(c.drill.Clients.Resolvers)), path+".resolver",
		fmt.Sprintf("is %d, and clients.resolvers has %d entries", f.Resolver, len(c.drill.Clients.Resolvers)), "use a zero-based index into that list")
	matching := 0
	for _, r := range c.drill.World.Regions {
		for _, m := range r.Models {
			if r.Name == f.Region && (f.Model == "" || f.Model == m.Name) {
				matching += max(0, m.Pods)
			}
		}
	}
	c.require(f.Pods >= 0 && (f.Pods == 0 || f.Pods <= matching), path+".pods", fmt.Sprintf("is %d, and the region has %d matching pods", f.Pods, matching), "use at most that many, or remove the key to affect all pods")
	switch {
	case f.To == "":
	case f.Do == Scale:
		n, err := strconv.Atoi(f.To)
		c.require(err == nil && n >= 0 && n <= maxPods, path+".to", fmt.Sprintf("%q is not a valid pod count", f.To), fmt.Sprintf("write a number from 0 to %d", maxPods))
	case f.Do == Link:
		c.regionNamed(path+".to", f.To)
		c.require(f.To != string(f.Region), path+".to", fmt.Sprintf("%q is at both ends of the link", f.To), "name a different region")
	case f.Do == Partition:
		c.named(path+".to", f.To, "region or director", slices.Concat(c.regionNames(), c.directors()))
		c.require(f.To != string(f.Region) && f.To != f.Director, path+".to", fmt.Sprintf("%q is on both sides of the partition", f.To), "name a different region or director")
	}
}

// ranges checks the numeric fields of a fault.
func (c *checker) ranges(path string, f *Fault) {
	for _, n := range []struct {
		key   string
		value float64
		most  float64
	}{{"by", f.By, 1000}, {"delay", f.Delay.Seconds(), maxFor.Seconds()}, {"every", f.Every.Seconds(), maxFor.Seconds()}} {
		if c.given(path+"."+n.key, n.value != 0) {
			c.require(n.value > 0 && n.value <= n.most, path+"."+n.key, fmt.Sprintf("is %g", n.value), fmt.Sprintf("use a value above 0 and at most %g", n.most))
		}
	}
	if c.given(path+".mbit", f.Mbit != 0) {
		c.require(f.Mbit >= 0.1 && f.Mbit <= 1e6, path+".mbit", fmt.Sprintf("is %g", f.Mbit), "use 0.1 to 1000000 Mbit/s, or remove the key for no limit")
	}
	c.duration(path+".grace", f.Grace)
	shift := max(f.Shift, -f.Shift)
	c.require(shift >= 0 && shift <= 365*24*time.Hour, path+".shift", fmt.Sprintf("is %s", f.Shift), "shift the clock by at most one year")
	c.fraction(path+".share", f.Share)
	c.fraction(path+".loss", f.Loss)
}

func (c *checker) regionNames() []string {
	var names []string
	for _, r := range c.drill.World.Regions {
		names = append(names, string(r.Name))
	}
	return names
}

func (c *checker) directors() []string {
	var names []string
	for _, d := range c.drill.World.Directors {
		names = append(names, d.Name)
	}
	return names
}

func (c *checker) regionNamed(path, name string) bool {
	return c.named(path, name, "region", c.regionNames())
}

// named checks that name is one of the known names of regions or directors, and reports whether it is.
func (c *checker) named(path, name, what string, known []string) bool {
	return c.require(slices.Contains(known, name), path, fmt.Sprintf("%q is not a %s in this drill", name, what), spelling.DidYouMean(name, known))
}
