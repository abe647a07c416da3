package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions"
)

// peer is another agent of the region that uses the same pods.
type peer struct {
	agent string
	at    time.Time // time of its latest report
}

// peerLoad is a peer's reported in-flight count on a backend, with this agent's
// own count at that time.
type peerLoad struct {
	peer     *peer
	inFlight int
	starting int // streams that await their first token
	prefill  int // the uncached prompt bytes of the starting streams
	own      int // this agent's requests on the backend when the report arrived
	earlier  int // inFlight in the peer's previous report
}

// SetPeers replaces a peer agent's in-flight counts with a report received at
// now. Unknown pods and models are ignored. The report has full weight for 2 s
// and expires after 3 s.
func (p *Pool) SetPeers(now time.Time, agent string, loads []regions.PodLoad) {
	p.mu.Lock()
	from := p.peerLocked(agent)
	from.at = now
	for _, current := range p.pods {
		for b := range current.eachAwake {
			*b.peerEntry(from) = peerLoad{peer: from, own: b.inFlight, earlier: b.peerEntry(from).inFlight}
		}
	}
	for _, l := range loads {
		if b := p.backendLocked(l.Pod, l.Model); b != nil {
			p.wakeLocked(b)
			entry := b.peerEntry(from)
			entry.inFlight = int(min(l.InFlight, maxPeerLoad))
			entry.starting = min(int(min(l.Starting, maxPeerLoad)), entry.inFlight)
			entry.prefill = int(min(l.Prefill, maxPrefill))
			if entry.inFlight > entry.earlier {
				b.expectPeerLoad(now)
			}
		}
	}
	// With several peers, all receivers of this report would take the same freed slot if they woke their queues now.
	// Instead they find the slot one after the other, as each polls its queue.
	onlyReceiver := len(p.peers) == 1
	p.mu.Unlock()
	if onlyReceiver {
		p.notifyAwakeFree()
	}
}

// ForgetPeer drops the in-flight counts of an agent that has left.
func (p *Pool) ForgetPeer(agent string) {
	p.mu.Lock()
	p.forgetLocked(func(x *peer) bool { return x.agent == agent })
	p.mu.Unlock()
	p.notifyAllFree()
}

// maxPeerLoad caps a peer's count for one pod. It is above any real load and
// far below overflow.
const maxPeerLoad = 1 << 20

// maxPrefill caps the prompt bytes that an agent reports for one pod, at hours of work.
const maxPrefill = 1 << 30

func (p *Pool) peerLocked(agent string) *peer {
	i := slices.IndexFunc(p.peers, func(x *peer) bool { return x.agent == agent })
	if i >= 0 {
		return p.peers[i]
	}
	p.peers = append(p.peers, &peer{agent: agent})
	return p.peers[len(p.peers)-1]
}

func (p *Pool) forgetLocked(gone func(*peer) bool) {
	p.peers = slices.DeleteFunc(p.peers, func(x *peer) bool {
		if !gone(x) {
			return false
		}
		for _, current := range p.pods {
			for _, b := range current.backends {
				b.peerLoads = slices.DeleteFunc(b.peerLoads, func(f peerLoad) bool { return f.peer == x })
			}
		}
		return true
	})
}

// peerEntry returns a peer's entry for the backend, creating it if needed.
func (b *backend) peerEntry(from *peer) *peerLoad {
	for i := range b.peerLoads {
		if b.peerLoads[i].peer == from {
			return &b.peerLoads[i]
		}
	}
	b.peerLoads = append(b.peerLoads, peerLoad{peer: from, own: b.inFlight})
	return &b.peerLoads[len(b.peerLoads)-1]
}

// extrapolateFor is how long after its last report a peer is assumed to add load at this agent's
// rate. It spans five minimum report intervals, to tolerate packet loss and scheduling delay in a
// burst; a longer silence means that the peer's load has not changed. If the assumption
// overestimates the peer's load, requests queue needlessly for at most this long, which is half the
// wait that triggers spillover.
const extrapolateFor = 250 * time.Millisecond

// reportedByPeers returns the peers' in-flight requests, weighted by report age
// and rounded up.
func (b *backend) reportedByPeers(now time.Time) int {
	sum := 0
	for i := range b.peerLoads {
		f := &b.peerLoads[i]
		sum += f.weigh(now, f.inFlight)
	}
	return sum
}

// mayPassPlace reports whether a full pod, which holds inFlight requests, may exceed its limit by one request, so that the
// next slot that a peer frees passes to this agent; see [regions.Request.Owed]. The pod must be healthy and have requests
// from peers, and no earlier such request may still be waiting inside it.
func (b *backend) mayPassPlace(now time.Time, inFlight, open int) bool {
	isSound := b.trusted() && open == b.slots && !now.Before(b.fullUntil)
	isPending := b.passing.isPending(b.load(now))
	limit := math.MaxInt
	if b.configured > 0 {
		limit = b.admits(open) + 1
	}
	return isSound && b.reportedByPeers(now) > 0 && !isPending && inFlight < b.estimator.Refusals.Slots(limit)
}

// passingPlace records the latest request that exceeded a full pod's limit in order to take over a slot from a peer.
type passingPlace struct {
	to   *Lease
	load int // the pod's load including that request
}

// isPending reports whether the recorded request may still be waiting inside its pod, whose load is now load.
func (p passingPlace) isPending(load int) bool {
	return p.to != nil && !p.to.began && !p.to.done && load >= p.load
}

// backlogOfPeers returns the prompt bytes that the pod has yet to read for the streams of the other agents.
func (b *backend) backlogOfPeers(now time.Time) (sum int) {
	for i := range b.peerLoads {
		f := &b.peerLoads[i]
		sum += f.weigh(now, f.prefill)
	}
	return sum
}

// weigh returns n, a count from the peer's report, weighted by the report's age and rounded up.
func (f *peerLoad) weigh(now time.Time, n int) int {
	const whole = int64(regions.Whole)
	return int((int64(n)*int64(reportWeight(now.Sub(f.peer.at))) + whole - 1) / whole)
}

// unreportedByPeers estimates the requests that peers have added since their reports, assuming that
// each peer's count has grown as much as this agent's. Traffic is usually spread evenly over
// agents, and the next report corrects any error. Without the estimate, every agent would hand out
// the same last free slots.
func (b *backend) unreportedByPeers(now time.Time) int {
	sum := 0
	for i := range b.peerLoads {
		if f := &b.peerLoads[i]; now.Sub(f.peer.at) <= extrapolateFor {
			sum += max(0, b.inFlight-f.own)
		}
	}
	return sum
}

// Loaded returns a channel that signals changes in this agent's in-flight counts or conversations, which the caller should
// then send to the peers. Signals are coalesced and meant for a single receiver.
func (p *Pool) Loaded() <-chan struct{} { return p.loaded }

// notifyLoaded signals the channel of [Pool.Loaded] without blocking, so that the caller sends the peers a new report.
func (p *Pool) notifyLoaded() { wakeup.Notify(p.loaded) }

// Loads returns this agent's nonzero in-flight counts for its peers, sorted by
// pod and model.
func (p *Pool) Loads() []regions.PodLoad {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []regions.PodLoad
	for id, current := range p.pods {
		for b := range current.eachAwake {
			if b.inFlight > 0 {
				out = append(out, regions.PodLoad{
					Pod: id, Model: b.model.name, InFlight: uint32(b.inFlight),
					Starting: uint32(len(b.starting)), Prefill: uint32(min(b.prefill, maxPrefill)),
				})
			}
		}
	}
	slices.SortFunc(out, func(x, y regions.PodLoad) int { return compareBackends(x.Pod, y.Pod, x.Model, y.Model) })
	return out
}

// reportWeight returns the fraction of a peer's reported requests that still count toward a pod's load, if the report has
// the given age.
func reportWeight(age time.Duration) regions.Permille {
	switch {
	case age <= freshFor:
		return regions.Whole
	case age >= goneAfter:
		return 0
	default:
		return regions.Permille((goneAfter - age) * time.Duration(regions.Whole) / (goneAfter - freshFor))
	}
}
