package engine

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// podState is the state of a pod's process.
type podState uint8

const (
	loading podState = iota + 1 // the model is not ready
	up
	hung        // stopped: the kernel accepts connections but nothing responds
	dead        // not listening
	terminating // finishes its requests and refuses new connections
)

// PodSpec describes a pod to the agents.
type PodSpec struct {
	ID  core.PodID
	GPU gpu.Scheduler
	// Slots is the pod's size in the agents' configuration. With 0, they have to learn it.
	Slots int
	// Engine names the engine behind the pod's OpenAI port. A drill's pods have only Triton's own port.
	Engine string
	// Facts returns what an agent reads from the pod about a model. It is nil if the pod exports nothing.
	Facts func(core.ModelName) core.Facts
	// Loaded returns the model in memory. Only an engine that loads models on demand needs it.
	Loaded func() core.ModelName
	// NoText means that its models generate no text, so that responses count no tokens and a canary shows nothing.
	NoText bool
	// HidesCached means that its responses do not count cached tokens.
	HidesCached bool
}

// pod is one inference server.
type pod struct {
	region    *region
	id        core.PodID
	at        netip.AddrPort
	spec      PodSpec
	engine    engine.Engine
	serves    []core.ModelName
	model     *simulations.Model // a site's pod has only its slots here
	kind      gpu.Kind
	gpu       gpu.Scheduler
	state     podState
	fails     float64     // fraction of requests that fail
	exchanges []*exchange // active requests
	deleted   bool        // marked for deletion by Kubernetes
	replaced  bool        // a rollout has started its successor, which counts in its place
	starts    int
	stalls    int           // active faults that keep it from generating
	counter   int64         // its metric of progress
	warmAt    time.Duration // when it has loaded the model on demand; 0 before its first request
	canaries  int           // sent within their timeout
}

// newPod adds a pod of a drill's model.
func (r *region) newPod(m *simulations.Model, kind gpu.Kind) *pod {
	spec := PodSpec{ID: core.PodID(fmt.Sprintf("%s-%s-%d", r.spec.Name, m.Name, r.made)), GPU: gpu.New(kind, m.Slots, r.w.clock), Slots: m.Slots}
	if r.w.hardware.Step > 0 {
		spec.GPU = gpu.NewServer(gpu.Spec{Replicas: 1, Slots: m.Slots, KV: kind.Room, Hardware: r.w.hardware, Loaded: m.Name}, r.w.clock)
	}
	if m.NextBatch {
		spec.Slots *= 2
	}
	if m.LearnSlots && r.w.native() {
		spec.Slots = 0
	}
	p := r.addPod(spec, m, []core.ModelName{m.Name})
	p.kind = kind
	if !m.NoMetrics && !m.NextBatch {
		p.spec.Facts = p.gauges
	}
	return p
}

func (r *region) addPod(spec PodSpec, m *simulations.Model, serves []core.ModelName) *pod {
	i := r.made
	r.made++
	p := &pod{
		region: r, id: spec.ID, spec: spec, engine: engine.Named(spec.Engine), serves: serves, model: m, gpu: spec.GPU, state: loading,
		at: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 8000),
	}
	r.pods = append(r.pods, p)
	return p
}

// discovered returns the pod as discovery lists it.
func (p *pod) discovered() core.Pod {
	out := core.Pod{ID: p.id, HTTP: p.at, Terminating: p.deleted}
	if p.spec.Engine != "" {
		out.HTTP, out.OpenAI = netip.AddrPort{}, p.at
	}
	for _, m := range p.serves {
		out.Models = append(out.Models, core.PodModel{Name: m, Slots: p.spec.Slots})
	}
	return out
}

// responseBytes returns the size of a response with so many tokens. p may be nil.
func (p *pod) responseBytes(tokens int) int {
	const openAIEnvelope = 300
	if p != nil && p.spec.Engine != "" {
		return openAIEnvelope + tokens*bytesPerToken
	}
	return tokens * bytesPerToken
}

// sendsEveryToken reports whether a stream that is silent has stopped.
func (p *pod) sendsEveryToken() bool {
	return p.model.Withholds == 0 && (p.spec.Engine == "" || p.engine.SendsEveryToken)
}

// setState changes the pod's state. Agents find out at their next probe.
func (p *pod) setState(to podState) {
	p.state = to
	for _, a := range p.region.allAgents() {
		a.wakeProber(p)
	}
}

// kill ends the process. Active requests fail at once, because the kernel resets their
// connections.
func (p *pod) kill() {
	p.setState(dead)
	p.gpu.Kill()
	p.updateGPU()
	for _, s := range slices.Clone(p.exchanges) {
		s.onPodLost()
	}
}

// unready is a sort key: 0 for a serving pod and 1 otherwise.
func (p *pod) unready() int {
	if p.state == up {
		return 0
	}
	return 1
}

// load starts the process with its GPU's model load time.
func (p *pod) load() { p.start(p.kind.Load) }

// start starts the process and marks it ready after a delay.
func (p *pod) start(after time.Duration) {
	p.starts++
	born := p.starts
	p.setState(loading)
	p.region.w.clock.After(after, func() {
		if p.starts == born && p.state == loading {
			p.setState(up)
		}
	})
}

// restore makes a dead pod ready at once, as if it had reloaded during the fault.
func (p *pod) restore() {
	if p.state == dead && !p.deleted {
		p.starts++
		p.setState(up)
	}
}

// hang suspends or continues the process.
func (p *pod) hang(stopped bool) {
	switch {
	case stopped && p.state == up:
		p.setState(hung)
	case !stopped && p.state == hung:
		p.setState(up)
	}
	p.updateGPU()
}

// halted reports whether the pod generates nothing.
func (p *pod) halted() bool {
	return p.stalls > 0 || p.state == hung || p.region.w.clock.Now() < p.warmAt
}

func (p *pod) updateGPU() { p.gpu.Hang(p.halted()) }

// loadOnDemand makes a pod's first request wait for the model, if it has a cold start.
func (p *pod) loadOnDemand() {
	if clock := p.region.w.clock; p.model.ColdStart > 0 && p.warmAt == 0 {
		p.warmAt = clock.Now() + p.model.ColdStart
		p.updateGPU()
		clock.At(p.warmAt, p.updateGPU)
	}
}

// stall adjusts the number of faults that keep the pod from generating while it passes its probes.
func (p *pod) stall(by int) {
	p.stalls += by
	p.updateGPU()
}

// terminate shuts the pod down as Kubernetes does: discovery reports it at once, and it is
// killed after the grace period.
func (p *pod) terminate(grace time.Duration) {
	p.deleted = true
	p.setState(terminating)
	p.region.syncPods()
	p.region.w.clock.After(grace, p.remove)
}

// remove kills the pod and deletes it from the region.
func (p *pod) remove() {
	i := slices.Index(p.region.pods, p)
	if i < 0 {
		return
	}
	p.kill()
	p.region.pods = slices.Delete(p.region.pods, i, i+1)
	p.region.syncPods()
}

// probeResult returns the result and latency of a health probe.
func (p *pod) probeResult(timeout time.Duration) (core.ObservationKind, time.Duration) {
	const near = time.Millisecond // within a cluster
	switch p.state {
	case up:
		return core.SawReady, near
	case loading:
		return core.SawNotReady, near
	case hung:
		return core.SawTimeout, timeout
	case terminating:
		return core.SawClosed, near
	default:
		return core.SawRefused, near
	}
}
