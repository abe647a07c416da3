package roster

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

const (
	// MaxFleetNames is the maximum number of followers in a fleet.
	MaxFleetNames = 32768

	// departedFor is how long a name is remembered after the last region has stopped listing it, so that it does not
	// vanish while an agent restarts or a pool has no pods.
	departedFor = 7 * 24 * time.Hour
)

// Holder is a region that serves a follower.
type Holder struct {
	Region  core.RegionID
	Leader  core.ModelName
	Adapter bool
}

// class holds the followers that the same regions serve, with the same leaders. They can share a plan.
type class struct {
	holders []Holder          // sorted by region
	names   []core.ModelName  // sorted
	with    map[Holder]*class // the classes with one more holder; used while the index is built
}

// extended returns the class that has one more holder.
func (c *class) extended(h Holder) *class {
	if c.with[h] == nil {
		if c.with == nil {
			c.with = map[Holder]*class{}
		}
		c.with[h] = &class{holders: append(slices.Clip(c.holders), h)}
	}
	return c.with[h]
}

// holder returns the class's holder in a region.
func (c *class) holder(region core.RegionID) (Holder, bool) {
	at, ok := slices.BinarySearchFunc(c.holders, region, func(h Holder, id core.RegionID) int { return cmp.Compare(h.Region, id) })
	if !ok {
		return Holder{}, false
	}
	return c.holders[at], true
}

// member is what the index knows of a name.
type member struct {
	class    *class
	host     string
	departed time.Time // zero while a region lists the name
}

// modelInRegion is a model in a region.
type modelInRegion struct {
	region core.RegionID
	model  core.ModelName
}

// Index lists the followers of all regions. It is immutable. A nil Index is empty.
type Index struct {
	members      map[core.ModelName]member
	names        []core.ModelName // that regions list, sorted
	classes      []*class         // largest first
	fingerprints map[modelInRegion]core.Fingerprint
	listings     map[core.RegionID][]*listing.Listing
	leftOut      []core.ModelName
	expires      time.Time // when the first departed name is to be forgotten; zero without any
}

// newIndex builds an index from each region's rosters. It remembers the names that only the previous index has.
func newIndex(held map[core.RegionID][]*Roster, before *Index, now time.Time) *Index {
	x := &Index{members: map[core.ModelName]member{}, fingerprints: map[modelInRegion]core.Fingerprint{}}
	x.listings = map[core.RegionID][]*listing.Listing{}
	none := &class{}
	for _, region := range slices.Sorted(maps.Keys(held)) {
		for _, r := range held[region] {
			for _, g := range r.Groups {
				x.add(none, Holder{region, g.Leader, g.Adapters}, g.Followers)
				if g.Listing != nil {
					x.listings[region] = append(x.listings[region], g.Listing)
				}
			}
		}
	}
	x.names = slices.Sorted(maps.Keys(x.members))
	for _, name := range x.names {
		c := x.members[name].class
		if len(c.names) == 0 {
			x.classes = append(x.classes, c)
		}
		c.names, c.with = append(c.names, name), nil
	}
	slices.SortStableFunc(x.classes, func(a, b *class) int { return cmp.Compare(len(b.names), len(a.names)) })
	slices.Sort(x.leftOut)
	x.leftOut = slices.Compact(x.leftOut)
	if before != nil {
		x.rememberDeparted(before, now)
	}
	return x
}

// add records that a holder serves followers. Regions must come in order.
func (x *Index) add(none *class, h Holder, followers []Follower) {
	for _, f := range followers {
		m, known := x.members[f.Name]
		if !known && len(x.members) == MaxFleetNames {
			x.leftOut = append(x.leftOut, f.Name)
			continue
		}
		c := cmp.Or(m.class, none)
		if _, twice := c.holder(h.Region); twice {
			continue
		}
		x.members[f.Name] = member{class: c.extended(h), host: cmp.Or(m.host, f.Host)}
		if f.Fingerprint != (core.Fingerprint{}) {
			x.fingerprints[modelInRegion{h.Region, f.Name}] = f.Fingerprint
		}
	}
}

// rememberDeparted copies the names that no region lists any more, as far as there is room. The latest come first.
func (x *Index) rememberDeparted(before *Index, now time.Time) {
	var names []core.ModelName
	departed := func(name core.ModelName) time.Time { return cmp.Or(before.members[name].departed, now) }
	for name := range before.members {
		if _, listed := x.members[name]; !listed && now.Sub(departed(name)) < departedFor {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b core.ModelName) int { return cmp.Or(departed(b).Compare(departed(a)), cmp.Compare(a, b)) })
	for _, name := range names[:min(len(names), MaxFleetNames-len(x.members))] {
		m := before.members[name]
		if m.departed.IsZero() {
			m.class, m.departed = &class{holders: m.class.holders}, now // without the other names, which would stay in memory
		}
		x.members[name], x.expires = m, m.departed.Add(departedFor)
	}
}

func (x *Index) expired(now time.Time) bool {
	return x != nil && !x.expires.IsZero() && !now.Before(x.expires)
}

func (x *Index) member(name core.ModelName) (member, bool) {
	if x == nil {
		return member{}, false
	}
	m, ok := x.members[name]
	return m, ok
}

// Knows reports whether a region lists a name as a follower, or recently did.
func (x *Index) Knows(name core.ModelName) bool {
	_, ok := x.member(name)
	return ok
}

// Holders returns the regions that list a name as a follower, in order. The result must not be modified.
func (x *Index) Holders(name core.ModelName) []Holder {
	if m, ok := x.member(name); ok && m.departed.IsZero() {
		return m.class.holders
	}
	return nil
}

// HolderIn returns how a region serves a name, or false if it does not list the name as a follower.
func (x *Index) HolderIn(region core.RegionID, name core.ModelName) (Holder, bool) {
	if m, ok := x.member(name); ok && m.departed.IsZero() {
		return m.class.holder(region)
	}
	return Holder{}, false
}

// All yields the followers in order, each with its configured DNS label.
func (x *Index) All() iter.Seq2[core.ModelName, string] {
	return func(yield func(core.ModelName, string) bool) {
		if x == nil {
			return
		}
		for _, name := range x.names {
			if !yield(name, x.members[name].host) {
				return
			}
		}
	}
}

// LeftOut returns the followers beyond [MaxFleetNames].
func (x *Index) LeftOut() []core.ModelName {
	if x == nil {
		return nil
	}
	return x.leftOut
}

// Entry returns the entry for a name among those of a region or one of its agents. For a follower, it derives one from
// the leader's. It returns nil if there is neither.
func (x *Index) Entry(region core.RegionID, entries []core.ModelStatus, name core.ModelName) *core.ModelStatus {
	if own := FindEntry(entries, name); own != nil {
		return own
	}
	if h, ok := x.HolderIn(region, name); ok {
		return x.derive(h, entries, name)
	}
	return nil
}

// HasPods reports whether a region, which may be nil, has pods in rotation for a model or a follower.
func HasPods(x *Index, r *core.Region, name core.ModelName) bool {
	if r == nil {
		return false
	}
	m := x.Entry(r.ID, r.Models, name)
	return m != nil && m.Pods.Taking() > 0
}

// derive returns a follower's entry, or nil if its leader has none. It reports no requests, so that none count twice.
func (x *Index) derive(h Holder, entries []core.ModelStatus, name core.ModelName) *core.ModelStatus {
	leader := FindEntry(entries, h.Leader)
	if leader == nil {
		return nil
	}
	m := &core.ModelStatus{
		Name: name, Host: x.members[name].host, Follows: h.Leader, Fingerprint: x.fingerprints[modelInRegion{h.Region, name}],
		PoolID: leader.PoolID, Pods: leader.Pods, Slots: leader.Slots, SlotsSource: leader.SlotsSource, Failing: leader.Failing,
		CanForward: leader.CanForward, StickyShare: leader.StickyShare, Conversing: leader.Conversing,
	}
	if h.Adapter {
		m.Fingerprint, m.Wait, m.Residence = leader.Fingerprint, leader.Wait, leader.Residence
		m.TTFT, m.Speed, m.StartSpeed = leader.TTFT, leader.Speed, leader.StartSpeed
		m.CacheTokens, m.ContextTokens, m.HoldsBack = leader.CacheTokens, leader.ContextTokens, leader.HoldsBack
		m.NewcomerTokens = leader.NewcomerTokens
		m.CacheUnproven, m.ProvenCache = leader.CacheUnproven, leader.ProvenCache
	}
	return m
}

// Expand returns a region's entries together with those of all its followers, sorted by name.
func (x *Index) Expand(r *core.Region) []core.ModelStatus {
	out := slices.Clone(r.Models)
	for name := range x.All() {
		if m := x.Entry(r.ID, r.Models, name); m != nil && FindEntry(r.Models, name) == nil {
			out = append(out, *m)
		}
	}
	SortEntries(out)
	return out
}
