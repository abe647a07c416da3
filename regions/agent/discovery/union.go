package discovery

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Union merges the pod sets of several sources. If two pods are one server or share an
// ID, the earlier source wins, so slots are not counted twice. But a further server in a Kubernetes pod, whose ID is
// NAMESPACE/NAME, is kept as NAMESPACE/NAME:PORT. A Union is not safe for concurrent use.
type Union struct {
	log        *slog.Logger
	metrics    *Metrics
	sets       [][]core.Pod // by source, nil before its first set
	all        []core.Pod
	previous   []core.Pod // found before Reset
	duplicates map[duplicate]bool
	further    map[core.PodID]bool // the IDs with a port; a server keeps its own when the pod's first one leaves
}

// duplicate records a pod that is ignored in favor of another.
type duplicate struct {
	ignored, kept core.PodID
	at            netip.AddrPort // address of the ignored pod
}

// NewUnion returns an empty Union for the given number of sources.
func NewUnion(sources int, log *slog.Logger, m *Metrics) *Union {
	return &Union{log: log.With("component", "discovery"), metrics: m, sets: make([][]core.Pod, sources)}
}

// Set replaces the pods of the source with the given index. Each duplicate is
// logged once.
func (u *Union) Set(source int, pods []core.Pod) {
	u.sets[source] = append([]core.Pod{}, pods...) // non-nil even if empty, to mark that the source has reported
	ids, at := map[core.PodID]*core.Pod{}, servers{}
	further := map[core.PodID]bool{}
	duplicates := map[duplicate]bool{}
	u.all = nil
	if u.Complete() {
		u.previous = nil
	}
	for _, set := range u.sets {
		for _, p := range set {
			kept, taken := at.find(&p)
			keepsPort := len(u.further) > 0 && u.further[idWithPort(&p)]
			if keepsPort || isFurtherServer(&p, ids[p.ID]) {
				p.ID = idWithPort(&p)
				further[p.ID] = true
			}
			if ids[p.ID] != nil {
				kept, taken = p.ID, true
			}
			if !taken {
				ids[p.ID] = &p
				at.add(&p)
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
		if _, taken := at.find(&p); !taken && ids[p.ID] == nil {
			u.all = append(u.all, p)
		}
	}
	u.duplicates, u.further = duplicates, further
	u.metrics.duplicates.Set(float64(len(duplicates)))
}

// Reset replaces all sources with the given number of new ones. The current pods are kept until
// every new source has reported.
func (u *Union) Reset(sources int) {
	u.previous, u.sets = u.all, make([][]core.Pod, sources)
}

// Pods returns the merged set, which must not be modified.
func (u *Union) Pods() []core.Pod { return u.all }

// LeftOut returns the reason for each pod that is ignored in favor of another.
func (u *Union) LeftOut() map[core.PodID]string {
	reasons := map[core.PodID]string{}
	for d := range u.duplicates {
		reasons[d.ignored] = fmt.Sprintf("it is the same server as %s, at %s; list each server once", d.kept, d.at)
		if d.ignored == d.kept {
			reasons[d.ignored] = fmt.Sprintf("the name is listed again, at %s; only the first pod with it is used", d.at)
		}
	}
	return reasons
}

// Complete reports whether every source has emitted a set, even an empty one.
func (u *Union) Complete() bool {
	return !slices.ContainsFunc(u.sets, func(pods []core.Pod) bool { return pods == nil })
}
