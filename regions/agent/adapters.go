package agent

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// Forward implements gateway.Forwarder.
func (p *forwarder) Forward(w http.ResponseWriter, r *http.Request, req *core.Query) {
	if adapter, ok := p.agent.catalog.Load().Adapters[req.Model]; ok {
		req.Adapter, req.Model, req.Pods = req.Model, adapter.Base, adapter.Pods
	}
	if len(req.AllowedRegions) > 0 || req.Residency != "" {
		p.agent.restricted.Store(true)
	}
	p.Proxy.Forward(w, r, req)
}

func (a *Agent) podsWith(adapter core.ModelName) []core.PodID {
	return a.catalog.Load().Adapters[adapter].Pods
}

// RouteOf tells the gateway how a model recovers from a lost pod. An adapter has its base model's settings.
func (p *forwarder) RouteOf(name core.ModelName) proxy.Route {
	return p.Proxy.RouteOf(cmp.Or(p.agent.catalog.Load().Adapters[name].Base, name))
}

// adapterGroup holds the LoRA adapters of one base model that the same pods have.
type adapterGroup struct {
	roster.Group
	pods []core.PodID
}

// groupAdapters returns a catalog's adapters in groups, in a fixed order.
func groupAdapters(c *catalog) []adapterGroup {
	hosts := c.hosts()
	var groups []adapterGroup
	positions := map[string]int{}
	for _, name := range slices.Sorted(maps.Keys(c.Adapters)) {
		adapter := c.Adapters[name]
		key := fmt.Sprintf("%q %q", adapter.Base, adapter.Pods)
		at, known := positions[key]
		if !known {
			at, positions[key] = len(groups), len(groups)
			groups = append(groups, adapterGroup{roster.Group{Leader: adapter.Base, Adapters: true}, adapter.Pods})
		}
		groups[at].Followers = append(groups[at].Followers, roster.Follower{Name: name, Host: hosts[name]})
	}
	return groups
}

// hosts returns the configured DNS labels.
func (c *catalog) hosts() map[core.ModelName]string {
	out := map[core.ModelName]string{}
	for _, m := range c.configured {
		out[m.Name] = m.Host
	}
	return out
}

// adapterStatuses describes the LoRA adapters at one time, at a cost that does not grow with the size of a group.
// It is immutable.
type adapterStatuses struct {
	groups []adapterStatus
}

// adapterStatus is the status of each adapter in a group: the base model's, restricted to the pods that have the
// adapters. It has the base model's PoolID, which tells readers that they share their pods, and it reports no requests.
// Slots and requests are therefore not counted twice.
type adapterStatus struct {
	roster.Group
	status core.ModelStatus
	// available is unset if the base model has pods in rotation, and none of them has the adapters.
	available bool
}

// describeAdapters returns the status of the groups whose base model is among models.
func (a *Agent) describeAdapters(groups []adapterGroup, models []core.ModelStatus) *adapterStatuses {
	out := &adapterStatuses{}
	for _, g := range groups {
		base := roster.FindEntry(models, g.Leader)
		if base == nil {
			continue
		}
		part := a.pool.SubsetStatus(g.Leader, g.pods)
		out.groups = append(out.groups, adapterStatus{
			Group: g.Group,
			status: core.ModelStatus{
				Fingerprint: part.Fingerprint, Pods: part.Pods, Slots: part.Slots, SlotsSource: part.SlotsSource,
				PoolID: base.PoolID, Wait: base.Wait, TTFT: base.TTFT, Residence: base.Residence,
				Failing: base.Failing, Speed: base.Speed, StartSpeed: base.StartSpeed, Follows: g.Leader,
			},
			available: part.Pods.Taking() > 0 || base.Pods.Taking() == 0,
		})
	}
	return out
}

func (g *adapterStatus) of(f roster.Follower) core.ModelStatus {
	m := g.status
	m.Name, m.Host = f.Name, f.Host
	return m
}

// find returns an adapter's status and base model. The status is nil for other names.
func (s *adapterStatuses) find(name core.ModelName) (_ *core.ModelStatus, base core.ModelName) {
	for i := range s.groups {
		g := &s.groups[i]
		at, ok := slices.BinarySearchFunc(g.Followers, name, func(f roster.Follower, name core.ModelName) int { return cmp.Compare(f.Name, name) })
		if ok {
			return new(g.of(g.Followers[at])), g.Leader
		}
	}
	return nil, ""
}

// besides returns the status of each adapter whose name is not among models.
func (s *adapterStatuses) besides(models []core.ModelStatus) (out []core.ModelStatus) {
	for i := range s.groups {
		for _, f := range s.groups[i].Followers {
			if roster.FindEntry(models, f.Name) == nil {
				out = append(out, s.groups[i].of(f))
			}
		}
	}
	return out
}

// followers returns the groups for the roster. The adapters that have no pod while their base model does follow the first of
// them, whose status it also returns.
func (s *adapterStatuses) followers() (groups []roster.Group, leaders []core.ModelStatus) {
	var podless []roster.Follower
	for i := range s.groups {
		g := &s.groups[i]
		if g.available {
			groups = append(groups, g.Group)
			continue
		}
		if podless = append(podless, g.Followers...); leaders == nil {
			leaders = append(leaders, g.of(podless[0]))
		}
	}
	if leaders != nil {
		groups = append(groups, roster.Group{Leader: podless[0].Name, Adapters: true, Followers: podless[1:]})
	}
	return groups, leaders
}
