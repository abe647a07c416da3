package engine

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/hpa"
	"github.com/rhumb-lb/rhumb/simulations/internal/podkind"
)

// region is a simulated region with its pods and agents.
type region struct {
	w           *World
	index       int
	spec        *simulations.Region
	location    core.Location
	endpoint    core.Endpoint
	pods        []*pod
	agents      []*agent
	inactive    []*agent      // agents that are starting or terminating
	turn        int           // round-robin counter for agents
	down        bool          // all processes are dead
	losses      int           // active lose-region faults
	hides       int           // active hide-region faults
	hiddenAt    time.Duration // when the first of them began
	drains      int           // active drain faults
	impairments []*simulations.Fault
	since       time.Duration // time of the last restart; older connections are dead
	drained     bool
	slotFactor  float64 // ratio of reported to true slots
	rttFactor   float64 // ratio of reported to true RTTs
	made        int     // pods created so far
	shedding    shedding
}

func (w *World) newRegion(i int, spec *simulations.Region, at core.Location) *region {
	addr := netip.AddrFrom4([4]byte{203, byte(i >> 8), byte(i), 1})
	return &region{
		w: w, index: i, spec: spec, location: at, drained: spec.Drained, slotFactor: 1, rttFactor: 1, shedding: shedding{share: map[core.ModelName]core.Permille{}},
		endpoint: core.Endpoint{Scheme: "https", Host: string(spec.Name) + ".example", Port: 443, Addrs: []netip.Addr{addr}},
	}
}

// begin creates the region's pods and starts its agents.
func (r *region) begin() error {
	for i := range r.spec.Models {
		kind, err := podkind.Of(&r.spec.Models[i])
		if err != nil {
			return err
		}
		for range r.spec.Models[i].Pods {
			r.newPod(&r.spec.Models[i], kind).state = up
		}
	}
	r.startAgents()
	r.autoscale()
	return nil
}

func (r *region) startAgents() {
	for i := range r.spec.Agents {
		r.agents = append(r.agents, newAgent(r, i))
	}
	for _, a := range r.agents {
		a.start()
	}
}

// autoscale runs a HorizontalPodAutoscaler per model on the agents' metrics. Pods that
// are not terminating count as replicas.
func (r *region) autoscale() {
	spec := r.spec.Autoscale
	if spec == nil {
		return
	}
	for i := range r.spec.Models {
		m := &r.spec.Models[i]
		s := &hpa.Autoscaler{Options: hpa.DefaultOptions()}
		s.Min, s.Max, s.Down.Window = spec.Min, spec.Max, spec.Stabilise
		s.Target = share(spec.Target) * float64(m.Slots)
		r.w.Every(hpa.SyncEvery, func() {
			if r.down {
				return // the cluster's autoscaler is down too
			}
			total, err := r.demand(m)
			have, now := len(r.replicas(m.Name)), r.w.clock.Now()
			if spec.Failover > 0 {
				// An HPA follows the highest of its metrics, and does not scale down while one is missing.
				pods, known := r.failoverPods(m.Name)
				if pods /= share(spec.Failover); !known {
					pods = float64(have)
				}
				total = max(total, pods*s.Target)
			}
			if want := s.Step(now, have, total, err == nil); want != have {
				r.w.recorder.Event(now, "%s: autoscaler set %d pods (was %d) for %s", r.spec.Name, want, have, m.Name)
				r.scale(m.Name, want, spec.Start)
			}
		})
	}
}

// demand returns the number of slots that a model's requests need, summed over the region's agents. It
// fails if any agent's demand is unknown.
func (r *region) demand(m *simulations.Model) (float64, error) {
	if r.w.balancer != nil {
		return r.outstanding(m.Name), nil
	}
	total := 0.0
	for _, a := range r.agents {
		slots, err := scale.Demand(a.facts, r.w.clock.Time())
		if err != nil {
			return 0, fmt.Errorf("agent %s: %w", a.id, err)
		}
		for i, s := range slots {
			switch {
			case s.Model != m.Name:
			case m.LearnSlots && r.w.native(): // an operator who does not know the slots scales by pods
				total += a.facts.Models[i].PodsOrFirst() * float64(m.Slots)
			default:
				total += float64(s.Demand) / float64(core.Slots(1))
			}
		}
	}
	return total, nil
}

// failoverPods returns the highest failover figure of the region's agents, or false if none has one.
func (r *region) failoverPods(m core.ModelName) (most float64, known bool) {
	for _, a := range r.agents {
		if a.facts == nil {
			continue
		}
		for _, x := range a.facts.Models {
			if pods, ok := x.FailoverPods(); ok && x.Name == m {
				most, known = max(most, pods), true
			}
		}
	}
	return most, known
}

// replicas returns the non-terminating pods of model m, or of all models if m is empty.
func (r *region) replicas(m core.ModelName) []*pod {
	var out []*pod
	for _, p := range r.pods {
		if (m == "" || p.model.Name == m) && !p.deleted {
			out = append(out, p)
		}
	}
	return out
}

// scale sets the number of pods of a model. start is the delay until new pods are ready; zero means
// their GPU's model load time.
func (r *region) scale(m core.ModelName, to int, start time.Duration) {
	have := slices.DeleteFunc(r.replicas(m), func(p *pod) bool { return p.replaced })
	// Like Kubernetes, remove unready pods first, then the newest.
	slices.SortStableFunc(have, func(a, b *pod) int { return cmp.Compare(a.unready(), b.unready()) })
	for len(have) > to {
		have[len(have)-1].terminate(podGrace)
		have = have[:len(have)-1]
	}
	i := slices.IndexFunc(r.spec.Models, func(x simulations.Model) bool { return m == "" || x.Name == m })
	for n := len(have); n < to; n++ {
		kind, err := podkind.Of(&r.spec.Models[i])
		if err != nil {
			return // already validated in begin
		}
		p := r.newPod(&r.spec.Models[i], kind)
		r.w.clock.After(0, func() { p.start(cmp.Or(start, kind.Load)) })
	}
	r.syncPods()
}

// podGrace is the termination grace period for pods removed by scaling.
const podGrace = 10 * time.Minute

// nextAgent picks an agent round-robin, like a load balancer in front of the gateways.
func (r *region) nextAgent() *agent {
	r.turn++
	return r.agents[r.turn%len(r.agents)]
}

// allAgents returns every agent process, including those starting or terminating.
func (r *region) allAgents() []*agent {
	if len(r.inactive) == 0 {
		return r.agents
	}
	return slices.Concat(r.agents, r.inactive)
}

// kill stops all of the region's processes, failing their requests.
func (r *region) kill() {
	r.losses++
	r.down = true
	for _, a := range r.allAgents() { // agents first, so that they do not retry the pods' requests
		a.kill()
	}
	r.inactive = nil
	for _, p := range r.pods {
		p.kill()
	}
}

// revive restarts the region when its last lose-region fault ends. Pods must reload their
// models.
func (r *region) revive() {
	if r.losses--; r.losses > 0 {
		return
	}
	r.down, r.since = false, r.w.clock.Now()
	for i := range r.agents {
		epoch := r.agents[i].epoch
		r.agents[i] = newAgent(r, i)
		r.agents[i].epoch = epoch + 1
	}
	for _, p := range r.pods {
		if !p.deleted {
			p.load()
		}
	}
	for _, a := range r.agents {
		a.start()
	}
}

// syncPods runs pod discovery on every agent.
func (r *region) syncPods() {
	for _, a := range r.allAgents() {
		a.discover()
	}
}

// pod returns the pod with the given ID, or nil.
func (r *region) pod(id core.PodID) *pod {
	for _, p := range r.pods {
		if p.id == id {
			return p
		}
	}
	return nil
}

// capacity returns the number of running and queued requests, and the slots of ready pods.
func (r *region) capacity() (load, slots float64) {
	if r.down {
		return 0, 0
	}
	for _, p := range r.pods {
		if p.deleted {
			continue // requests on a terminating pod do not compete for slots
		}
		load += float64(p.gpu.Running() + p.gpu.Waiting())
		if p.state == up {
			slots += float64(p.model.Slots)
		}
	}
	for _, a := range r.allAgents() {
		for _, n := range a.queues.Waiting() {
			load += float64(n)
		}
	}
	return load, slots
}

// setSelector configures the pool with each model's balancing policy.
func (r *region) setSelector(o *pool.Options) {
	rng := rand.New(rand.NewPCG(o.Seed, 1))
	o.Selector = func(name core.ModelName) balance.Selector {
		chosen, _ := balance.ByName(r.balance(name), rng) // already validated
		return chosen
	}
}

// balance returns the name of a model's balancing algorithm.
func (r *region) balance(name core.ModelName) string {
	for i := range r.spec.Models {
		if m := &r.spec.Models[i]; m.Name == name && m.Balance != "" {
			return m.Balance
		}
	}
	return balance.CacheAwareName
}
