package discovery

import (
	"log/slog"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// Union is what several sources find together. A server that two of them find counts
// once, as the first source of the two has it: its slots are there once. So does a name
// that two sources give. It is for one goroutine at a time.
type Union struct {
	log      *slog.Logger
	metrics  *Metrics
	sets     [][]regions.Pod // by source, nil before its first set
	all      []regions.Pod
	previous []regions.Pod // found before Reset
	twins    map[twin]bool
}

// twin is a pod that is left out for another's sake.
type twin struct {
	left, kept regions.PodID
	at         netip.AddrPort // of the one that is left out
}

// NewUnion makes the union of a number of sources.
func NewUnion(sources int, log *slog.Logger, m *Metrics) *Union {
	return &Union{log: log.With("component", "discovery"), metrics: m, sets: make([][]regions.Pod, sources)}
}

// Set replaces what a source has found, counted from 0. Pods that are left out are
// logged once.
func (u *Union) Set(source int, pods []regions.Pod) {
	u.sets[source] = append([]regions.Pod{}, pods...) // not nil: a source that finds none has told so
	ids, at := map[regions.PodID]bool{}, map[netip.AddrPort]regions.PodID{}
	twins := map[twin]bool{}
	u.all = nil
	if u.Complete() {
		u.previous = nil
	}
	for _, set := range u.sets {
		for _, p := range set {
			kept, taken := at[p.Addr()]
			if ids[p.ID] {
				kept, taken = p.ID, true
			}
			if !taken {
				ids[p.ID], at[p.Addr()] = true, p.ID
				u.all = append(u.all, p)
				continue
			}
			t := twin{p.ID, kept, p.Addr()}
			if twins[t] = true; !u.twins[t] {
				u.log.Warn("ignoring pod whose address or name duplicates one from an earlier discovery source", "left_out", t.left, "at", t.at, "for", t.kept)
			}
		}
	}
	for _, p := range u.previous {
		if _, taken := at[p.Addr()]; !taken && !ids[p.ID] {
			u.all = append(u.all, p)
		}
	}
	u.twins = twins
	u.metrics.twins.Set(float64(len(twins)))
}

// Reset starts over with a number of new sources. The current pods are kept until
// each of them has reported.
func (u *Union) Reset(sources int) {
	u.previous, u.sets = u.all, make([][]regions.Pod, sources)
}

// Pods are all that count. They must not be changed.
func (u *Union) Pods() []regions.Pod { return u.all }

// Complete reports whether every source has told what it finds, be it nothing.
func (u *Union) Complete() bool {
	return !slices.ContainsFunc(u.sets, func(pods []regions.Pod) bool { return pods == nil })
}
