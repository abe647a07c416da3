// Package requirements records what clients have needed of a region, such as an adapter or a geography, and finds the regions that
// can provide it. Gateways count every request in a [Tally], and directors keep the fleet's [History]. It performs no I/O
// and reads no clock.
package requirements

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// Need is everything about a request that can rule out a region.
type Need struct {
	Model   core.ModelName `json:"model"`
	Adapter core.ModelName `json:"adapter,omitempty"`
	Version int64          `json:"version,omitempty"`
	// Exceeds is the largest context size in the fleet that was too small, or 0.
	Exceeds   int64          `json:"exceeds,omitempty"`
	Residency core.Residency `json:"geography,omitempty"`
	// Only lists the regions to which the request's key is bound, separated by commas.
	Only string `json:"only,omitempty"`
}

// ID identifies a need among those of its model. It is empty for a request that needs only the model.
func (n *Need) ID() string {
	if *n == (Need{Model: n.Model}) {
		return ""
	}
	return fmt.Sprint(n.Adapter, "|", n.Version, "|", n.Exceeds, "|", n.Residency, "|", n.Only)
}

// Row describes the requests that had one need.
type Row struct {
	Need
	Last time.Time `json:"last"`
	// Longest is the most tokens of context that one request needed.
	Longest int64 `json:"longest,omitempty"`
	// Work is that of the last one to two minutes, without batch work.
	Work float64 `json:"work,omitempty"`
}

// Work returns the cost of a request, in generated tokens.
func Work(prompt, output float64) float64 {
	const promptCost = 0.05
	return output + promptCost*prompt
}

// Use is something that clients have used, and the regions that can serve it now.
type Use struct {
	// Name is for commands, and What for people.
	Name    string   `json:"name"`
	What    string   `json:"what"`
	Model   string   `json:"model"`
	Regions []string `json:"regions"`
	// Share is its part of the model's load.
	Share float64 `json:"share"`
}

// Fleet says what each region has.
type Fleet struct {
	Names    *names.Table
	Snapshot core.Snapshot
}

// holders returns the regions that list a name, and have pods for its model in rotation.
func (f Fleet) holders(name, model core.ModelName) (out []names.Holder) {
	if f.Names == nil || f.Names.Model(name) == nil {
		return nil
	}
	for _, h := range f.Names.Model(name).Holders {
		region := f.Snapshot.Region(h.Region)
		if region == nil {
			continue
		}
		if status := region.Model(model); status == nil || status.Pods.Taking() > 0 { // an idle model has no status of its own
			out = append(out, h)
		}
	}
	return out
}

// Locate returns the regions that can serve a row's requests. The result is named after the needs that rule out a region, so
// a row that any of the model's regions can serve has the model's name.
func (f Fleet) Locate(r *Row) Use {
	u := Use{Name: string(r.Model), What: "the model " + mark.Name(r.Model), Model: string(r.Model), Regions: []string{}}
	able := f.holders(r.Model, r.Model)
	if r.Adapter != "" {
		withAdapter := f.holders(r.Adapter, r.Model)
		if len(withAdapter) != len(able) {
			u.Name = string(r.Adapter)
			u.What = "the adapter " + mark.Name(u.Name)
		}
		able = withAdapter
	}
	narrow := func(name, what string, suits func(names.Holder) bool) {
		before := len(able)
		able = slices.DeleteFunc(able, func(h names.Holder) bool { return !suits(h) })
		if len(able) < before {
			u.Name += "@" + name
			u.What += " " + what
		}
	}
	narrow(fmt.Sprint("v", r.Version), fmt.Sprint("in version ", r.Version), func(h names.Holder) bool {
		return r.Version == 0 || mayOffer(h.Versions, func(version int64) bool { return version == r.Version })
	})
	narrow("long", fmt.Sprintf("with a context of %d tokens", r.Longest), func(h names.Holder) bool {
		return mayOffer(h.Contexts, func(size int64) bool { return size >= r.Longest })
	})
	plain := strings.NewReplacer(",", "+", ";", "@") // needs no quotes in a shell
	narrow(plain.Replace(string(r.Residency)), "in the geography "+mark.Name(r.Residency.String()), func(h names.Holder) bool {
		return r.Residency.Allows(h.Region, f.Snapshot.Region(h.Region).Geographies)
	})
	narrow("keys-in-"+plain.Replace(r.Only), "for keys that are bound to "+mark.Name(r.Only), func(h names.Holder) bool {
		return r.Only == "" || slices.Contains(strings.Split(r.Only, ","), string(h.Region))
	})
	for _, h := range able {
		u.Regions = append(u.Regions, string(h.Region))
	}
	return u
}

// mayOffer reports whether a region lists a suitable value, or does not say.
func mayOffer(listed []int64, suits func(int64) bool) bool {
	return len(listed) == 0 || slices.Contains(listed, listing.Unknown) || slices.ContainsFunc(listed, suits)
}

// Uneven returns a use for each name and region if a client could need something of that name that no other region has.
func (f Fleet) Uneven() (out []Use) {
	if f.Names == nil {
		return nil
	}
	for _, e := range f.Names.Entries() {
		copies := map[string][]string{}
		for _, h := range f.holders(e.Name, e.Name) {
			offer := fmt.Sprint(h.Versions, h.Contexts, f.Snapshot.Region(h.Region).Geographies)
			copies[offer] = append(copies[offer], string(h.Region))
		}
		for _, offer := range slices.Sorted(maps.Keys(copies)) {
			if len(copies[offer]) == 1 {
				out = append(out, Use{Name: string(e.Name), Model: string(cmp.Or(e.Base, e.Name)), Regions: copies[offer]})
			}
		}
	}
	return out
}
