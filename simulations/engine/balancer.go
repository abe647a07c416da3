package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// Balancer is a policy that has its own load balancer in each region. It decides which pod gets a
// request and when, so Rhumb's pod selection, capacity estimates, slow start and latency ejection do
// not apply. Health probes, retries, ejection after errors and stream resumption still do.
type Balancer interface {
	// ChoosePod returns the index of the pod that gets the job, or false to queue the job. pods
	// holds the region's healthy pods that have not failed this job, and is never empty.
	ChoosePod(region int, job Job, pods []Pod) (int, bool)
}

// Offloader is a [Balancer] that forwards to other regions the jobs that no local pod accepts. A job is
// forwarded at most once: if the other region has no pod for it either, the job returns to the region that
// forwarded it.
type Offloader interface {
	Balancer
	// ChooseRegion returns the region that gets the job, or false to keep it in the local queue.
	ChooseRegion(from int, job Job) (int, bool)
}

// Job is a request as a [Balancer] sees it.
type Job struct {
	Model core.ModelName
	// Prompt is the length of the prompt in tokens.
	Prompt int
	// Prefixes stands in for the prompt's text. It lists, shortest first, the leading parts that
	// other prompts may share.
	Prefixes []gpu.Prefix
}

// Pod is a pod as a [Balancer] sees it.
type Pod struct {
	ID core.PodID
	// Slots is the batch size that the pod's engine is configured with.
	Slots int
	// Active is the number of unfinished requests sent to the pod.
	Active int
}

// EngineQueues returns the number of requests that wait inside each of a region's responsive pods, as the
// engines' metrics report it. It includes pods that the drill marks no_metrics, because an operator who
// runs a Balancer that needs this number would deploy engines that export it.
func (w *World) EngineQueues(region int, m core.ModelName) map[core.PodID]int {
	out := map[core.PodID]int{}
	for _, p := range w.regions[region].pods {
		if p.model.Name == m && p.state == up {
			_, out[p.id], _ = p.gpu.Gauges()
		}
	}
	return out
}

// useBalancer lets the policy choose the request's destinations, if it is a Balancer.
func (s *exchange) useBalancer() {
	a := s.agent
	if a.w.balancer == nil {
		return
	}
	s.req.NoSlot = true // it takes no slot of the pool, and follows no rule that looks for a better region
	s.search.Places = &place.Places{Pool: balanced{rivalPool{a.pool}, s}, SpilledIn: a.local.Places.SpilledIn}
	if o, ok := a.w.balancer.(Offloader); ok {
		s.search.Places.Spill = offloaded{s: s, policy: o}
	}
}

// job describes the request to a Balancer. If the request is part of a conversation, its whole prompt is
// listed as a prefix too, because the conversation's next prompt starts with it.
func (s *exchange) job() Job {
	j := Job{Model: s.req.Model, Prompt: s.work.prompt, Prefixes: s.work.prefixes}
	if s.work.conversation != 0 {
		j.Prefixes = gpu.Continue(j.Prefixes, s.work.conversation, s.work.prompt)
	}
	return j
}

// balanced implements place.Pool for one request, with the policy's choice of pod.
type balanced struct {
	rivalPool
	s *exchange
}

// Claim implements place.Pool. Its leases take no slot, so the pool neither limits them nor learns
// from their latency.
func (b balanced) Claim(now time.Time, req core.Query) (*pool.Lease, pool.Refusal) {
	a := b.s.agent
	var pods []Pod
	for _, id := range a.pool.Eligible(req) {
		if p := a.region.pod(id); p != nil && !slices.Contains(req.Tried, id) {
			pods = append(pods, Pod{ID: id, Slots: p.model.Slots, Active: len(p.exchanges)})
		}
	}
	if len(pods) > 0 { // otherwise the pool supplies the reason for the refusal
		i, ok := a.w.balancer.ChoosePod(a.region.index, b.s.job(), pods)
		if !ok {
			return nil, pool.Full
		}
		req.Pods = []core.PodID{pods[i].ID}
	}
	return a.pool.Claim(now, req)
}

// offloaded implements place.Spiller for one request, with the policy's choice of region.
type offloaded struct {
	placetest.NoTargets
	s      *exchange
	policy Offloader
}

// Spill implements place.Spiller.
func (o offloaded) Spill(time.Time, core.Query, bool) (place.SpillLease, bool) {
	to, ok := o.policy.ChooseRegion(o.s.agent.region.index, o.s.job())
	if !ok {
		return nil, false
	}
	return freeLease{o.s.agent.w.regions[to]}, true
}

// Forward implements place.Spiller. The other region does not let the request queue.
func (o offloaded) Forward(now time.Time, req core.Query) (*place.QueueLease, bool) {
	lease, ok := o.Spill(now, req, true)
	return &place.QueueLease{SpillLease: lease}, ok
}

// freeLease is a spillover lease that counts against no budget.
type freeLease struct{ to *region }

// Region implements place.SpillLease.
func (l freeLease) Region() core.RegionID { return l.to.spec.Name }

// Uploaded does nothing, because only links between gateways are timed.
func (freeLease) Uploaded(time.Time) {}

// Endpoint implements place.SpillLease.
func (l freeLease) Endpoint() core.Endpoint { return l.to.endpoint }

// Done implements place.SpillLease.
func (freeLease) Done(time.Time, core.Outcome) {}

// wakeQueues makes the region's agents retry their queues after a Balancer's request has left a pod.
// Normally the pool wakes the queues, but it does so only for leases that take a slot, and a Balancer's
// leases take none.
func (r *region) wakeQueues(m core.ModelName) {
	for _, a := range r.agents {
		a.free(m)
	}
}

// outstanding returns the number of a model's requests that are on the region's pods or in its
// queues. It is the autoscaling metric under a Balancer, whose requests the pool does not count.
func (r *region) outstanding(m core.ModelName) float64 {
	n := 0
	for _, p := range r.pods {
		if p.model.Name == m {
			n += len(p.exchanges)
		}
	}
	for _, a := range r.allAgents() {
		n += a.queues.Waiting()[m]
	}
	return float64(n)
}
