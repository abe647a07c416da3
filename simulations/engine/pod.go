package engine

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// condition is what a pod's process is in.
type condition uint8

const (
	loading condition = iota + 1 // the model is not ready
	up
	hung   // stopped: the kernel takes connections, nobody answers
	dead   // nobody listens
	ending // told to end: finishes what it has, and takes no new connection
)

// pod is one Triton server.
type pod struct {
	region *region
	id     regions.PodID
	at     netip.AddrPort
	model  *simulations.Model
	kind   gpu.Kind
	gpu    *gpu.Pod
	state  condition
	fails  float64 // share of requests that it answers with an error
	stays  []*stay // that are on it
	leaves bool    // Kubernetes has said that it goes
	born   int     // how often it was started
}

func (r *region) newPod(m *simulations.Model, kind gpu.Kind) *pod {
	i := r.made
	r.made++
	p := &pod{
		region: r, id: regions.PodID(fmt.Sprintf("%s-%s-%d", r.spec.Name, m.Name, i)), model: m, kind: kind,
		at:  netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 8000),
		gpu: gpu.New(kind, m.Slots, &r.w.clock), state: loading,
	}
	r.pods = append(r.pods, p)
	return p
}

// turn changes the pod's condition, which its probes find out in their time.
func (p *pod) turn(to condition) {
	p.state = to
	for _, a := range p.region.all() {
		a.stir(p)
	}
}

// kill ends the process. Whoever had something on it learns that at once: the kernel, or
// the node's, resets its connections.
func (p *pod) kill() {
	p.turn(dead)
	p.gpu.Kill()
	for _, s := range slices.Clone(p.stays) {
		s.lost()
	}
}

// unready is 1 of a pod that does not serve, else 0.
func (p *pod) unready() int {
	if p.state == up {
		return 0
	}
	return 1
}

// load starts the process; the model is ready when it is loaded.
func (p *pod) load() { p.start(p.kind.Load) }

// start starts the process, whose model is ready after a while.
func (p *pod) start(after time.Duration) {
	p.born++
	born := p.born
	p.turn(loading)
	p.region.w.clock.After(after, func() {
		if p.born == born && p.state == loading {
			p.turn(up)
		}
	})
}

// back is the process as it was, at once: it had been restarted in the meantime.
func (p *pod) back() {
	if p.state == dead && !p.leaves {
		p.born++
		p.turn(up)
	}
}

// hang stops the process, or lets it go on.
func (p *pod) hang(stopped bool) {
	switch {
	case stopped && p.state == up:
		p.gpu.Hang(true)
		p.turn(hung)
	case !stopped && p.state == hung:
		p.gpu.Hang(false)
		p.turn(up)
	}
}

// end tells the pod to end, as Kubernetes does: endpoints say so at once, it finishes what
// it has within grace, and is killed after that.
func (p *pod) end(grace time.Duration) {
	p.leaves = true
	p.turn(ending)
	p.region.found()
	p.region.w.clock.After(grace, p.remove)
}

// remove takes the pod out of the world, if need be with what it has.
func (p *pod) remove() {
	i := slices.Index(p.region.pods, p)
	if i < 0 {
		return
	}
	p.kill()
	p.region.pods = slices.Delete(p.region.pods, i, i+1)
	p.region.found()
}

// sight is what a probe sees of the pod, and how long it takes to.
func (p *pod) sight(timeout time.Duration) (regions.Sight, time.Duration) {
	const near = time.Millisecond // within a cluster
	switch p.state {
	case up:
		return regions.SawReady, near
	case loading:
		return regions.SawNotReady, near
	case hung:
		return regions.SawTimeout, timeout
	case ending:
		return regions.SawClosed, near
	default:
		return regions.SawRefused, near
	}
}
