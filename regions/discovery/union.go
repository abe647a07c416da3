package discovery

import (
	"log/slog"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// Union merges the pod sets of several sources. If two pods share an address or
// ID, the earlier source wins, so slots are not counted twice. It is not safe
// for concurrent use.
type Union struct {
	log        *slog.Logger
	metrics    *Metrics
	sets       [][]regions.Pod // by source, nil before its first set
	all        []regions.Pod
	previous   []regions.Pod // found before Reset
	duplicates map[duplicate]bool
}

// duplicate records a pod that is ignored in favor of another.
type duplicate struct {
	ignored, kept regions.PodID
	at            netip.AddrPort // address of the ignored pod
}

// NewUnion returns an empty Union for the given number of sources.
func NewUnion(sources int, log *slog.Logger, m *Metrics) *Union {
	return &Union{log: log.With("component", "discovery"), metrics: m, sets: make([][]regions.Pod, sources)}
}

// Set replaces the pods of the source with the given index. Each duplicate is
// logged once.
func (u *Union) Set(source int, pods []regions.Pod) {
	u.sets[source] = append([]regions.Pod{}, pods...) // non-nil even if empty, to mark that the source has reported
	ids, at := map[regions.PodID]bool{}, map[netip.AddrPort]regions.PodID{}
	duplicates := map[duplicate]bool{}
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
			t := duplicate{p.ID, kept, p.Addr()}
			if duplicates[t] = true; !u.duplicates[t] {
				u.log.Warn("ignoring pod whose address or name duplicates one from an earlier discovery source", "left_out", t.ignored, "at", t.at, "for", t.kept)
			}
		}
	}
	for _, p := range u.previous {
		if _, taken := at[p.Addr()]; !taken && !ids[p.ID] {
			u.all = append(u.all, p)
		}
	}
	u.duplicates = duplicates
	u.metrics.duplicates.Set(float64(len(duplicates)))
}

// Reset replaces all sources with the given number of new ones. The current pods are kept until
// every new source has reported.
func (u *Union) Reset(sources int) {
	u.previous, u.sets = u.all, make([][]regions.Pod, sources)
}

// Pods returns the merged set, which must not be modified.
func (u *Union) Pods() []regions.Pod { return u.all }

// Complete reports whether every source has emitted a set, even an empty one.
func (u *Union) Complete() bool {
	return !slices.ContainsFunc(u.sets, func(pods []regions.Pod) bool { return pods == nil })
}
