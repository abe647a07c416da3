package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// ShareEvery is the interval at which an agent sends changing [Pool.Loads] to the other agents of its region.
// With ten busy agents, each sends each peer 20 packets of 1 KB per second (1.8 MB/s in total) and verifies
// 180 signatures per second (1% of a core). A longer interval costs accuracy: until the next report, an
// agent does not see its peers' new requests and may overfill a pod.
const ShareEvery = 50 * time.Millisecond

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

	earlier, earlierPrefill int // inFlight and prefill in the peer's previous report
}

// peerLoads holds the requests that the peers have on a backend.
type peerLoads struct {
	loads    []peerLoad
	takeover slotTakeover
}

// entry returns a peer's entry, and creates it if needed. own is this agent's count of requests on the backend.
func (ps *peerLoads) entry(from *peer, own int) *peerLoad {
	for i := range ps.loads {
		if ps.loads[i].peer == from {
			return &ps.loads[i]
		}
	}
	ps.loads = append(ps.loads, peerLoad{peer: from, own: own})
	return &ps.loads[len(ps.loads)-1]
}

func (ps *peerLoads) forget(gone *peer) {
	ps.loads = slices.DeleteFunc(ps.loads, func(f peerLoad) bool { return f.peer == gone })
}

func (ps *peerLoads) forgetAll() { ps.loads = nil }

// inFlight returns the peers' in-flight requests, weighted by report age and rounded up.
func (ps *peerLoads) inFlight(now time.Time) (sum int) {
	for _, f := range ps.loads {
		sum += f.weigh(now, f.inFlight)
	}
	return sum
}

// starting returns the number of the peers' streams that await their first token.
func (ps *peerLoads) starting() (sum int) {
	for _, f := range ps.loads {
		sum += f.starting
	}
	return sum
}

// running estimates how many of the peers' requests the pod has started. It assumes that they fare like this agent's
// requests, of which the pod has started the number started out of own.
func (ps *peerLoads) running(now time.Time, started, own int) (sum int) {
	for _, f := range ps.loads {
		sum += f.weigh(now, min(f.inFlight-f.starting, f.inFlight*started/max(1, own)))
	}
	return sum
}

// backlog returns the prompt bytes that the pod has yet to read for the peers' streams.
func (ps *peerLoads) backlog(now time.Time) (sum int) {
	for _, f := range ps.loads {
		sum += f.weigh(now, f.prefill)
	}
	return sum
}

// unreported estimates the requests that peers have added since their reports, assuming that each peer's count has grown
// as much as this agent's, which is now own. Traffic is usually spread evenly over agents, and the next report corrects any
// error. Without the estimate, every agent would hand out the same last free slots.
func (ps *peerLoads) unreported(now time.Time, own int) (sum int) {
	for _, f := range ps.loads {
		if now.Sub(f.peer.at) <= extrapolateFor {
			sum += max(0, own-f.own)
		}
	}
	return sum
}

// SetPeers replaces a peer agent's in-flight counts with a report received at
// now. Unknown pods and models are ignored. The report has full weight for 2 s
// and expires after 3 s.
func (p *Pool) SetPeers(now time.Time, agent string, loads []core.PodLoad) {
	p.mu.Lock()
	from := p.peerLocked(agent)
	from.at = now
	for _, current := range p.pods.byID {
		for b := range current.groups.eachAwake {
			entry := b.peers.entry(from, b.requests.inFlight)
			*entry = peerLoad{peer: from, own: b.requests.inFlight, earlier: entry.inFlight, earlierPrefill: entry.prefill}
		}
	}
	for _, l := range loads {
		if b := p.pods.backend(l.Pod, l.Model); b != nil {
			p.models.wakeBackend(b)
			entry := b.peers.entry(from, b.requests.inFlight)
			entry.inFlight = int(min(l.InFlight, maxPeerLoad))
			entry.starting = min(int(min(l.Starting, maxPeerLoad)), entry.inFlight)
			prefill := int(min(l.Prefill, maxPrefill))
			if wasIdle := entry.earlierPrefill == 0 && b.backlog(now) == 0; wasIdle || prefill < entry.earlierPrefill {
				b.streams.readingSince = now
			}
			entry.prefill = prefill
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
		for _, current := range p.pods.byID {
			for _, b := range current.backends {
				b.peers.forget(x)
			}
		}
		return true
	})
}

// extrapolateFor is how long after its last report a peer is assumed to add load at this agent's
// rate. It spans five minimum report intervals, to tolerate packet loss and scheduling delay in a
// burst; a longer silence means that the peer's load has not changed. If the assumption
// overestimates the peer's load, requests queue needlessly for at most this long, which is half the
// wait that triggers spillover.
const extrapolateFor = 250 * time.Millisecond

// mayTakeOverSlot reports whether a full pod, which holds inFlight requests, may exceed its limit by one request, so that the
// next slot that a peer frees passes to this agent; see [core.Query.MayExceedLimit]. The pod must be healthy and have requests
// from peers, and no earlier such request may still be waiting inside it.
func (b *backend) mayTakeOverSlot(now time.Time, inFlight, open int) bool {
	isSound := b.trusted() && open == b.size.Slots && !b.refusals.isPaused(now)
	isPending := b.peers.takeover.isPending(b.load(now))
	limit := math.MaxInt
	if b.discovery.slots > 0 {
		limit = b.admits(open) + 1
	}
	return isSound && b.peers.inFlight(now) > 0 && !isPending && inFlight < b.size.estimator.Refusals.Slots(limit)
}

// slotTakeover records the latest request that exceeded a full pod's limit in order to take over a slot from a peer.
type slotTakeover struct {
	to   *Lease
	load int // the pod's load including that request
}

// recordTakeover records that the lease to has exceeded the pod's limit, and raised the pod's load to load.
func (ps *peerLoads) recordTakeover(to *Lease, load int) { ps.takeover = slotTakeover{to, load} }

// isPending reports whether the recorded request may still be waiting inside its pod, whose load is now load.
func (p slotTakeover) isPending(load int) bool {
	return p.to != nil && !p.to.state.began && !p.to.state.done && load >= p.load
}

// weigh returns n, a count from the peer's report, weighted by the report's age and rounded up.
func (f *peerLoad) weigh(now time.Time, n int) int {
	const whole = int64(core.Whole)
	return int((int64(n)*int64(reportWeight(now.Sub(f.peer.at))) + whole - 1) / whole)
}

// LoadChanged returns a channel that signals changes in this agent's in-flight counts or conversations, which the caller should
// then send to the peers. Signals are coalesced and meant for a single receiver.
func (p *Pool) LoadChanged() <-chan struct{} { return p.events.loaded }

// Loads returns this agent's nonzero in-flight counts for its peers, sorted by
// pod and model.
func (p *Pool) Loads() []core.PodLoad {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []core.PodLoad
	for id, current := range p.pods.byID {
		for b := range current.groups.eachAwake {
			if b.requests.inFlight > 0 {
				out = append(out, core.PodLoad{
					Pod: id, Model: b.model.name, InFlight: uint32(b.requests.inFlight),
					Starting: uint32(len(b.streams.starting)), Prefill: uint32(min(b.streams.prefill, maxPrefill)),
				})
			}
		}
	}
	slices.SortFunc(out, func(x, y core.PodLoad) int { return compareBackends(x.Pod, y.Pod, x.Model, y.Model) })
	return out
}

// reportWeight returns the fraction of a peer's reported requests that still count toward a pod's load, if the report has
// the given age.
func reportWeight(age time.Duration) core.Permille {
	switch {
	case age <= freshFor:
		return core.Whole
	case age >= goneAfter:
		return 0
	default:
		return core.Permille((goneAfter - age) * time.Duration(core.Whole) / (goneAfter - freshFor))
	}
}

const (
	// packetSize is the size in bytes of the largest load report that fits in a gossip packet.
	// Larger reports are sent over a stream and proportionally less often, which bounds the
	// bandwidth.
	packetSize = 1000
	// repeatEvery is how often an unchanged report is repeated. The receiving pool starts to give a
	// report less weight once it is four such intervals old.
	repeatEvery = core.StatusEvery
	// repeatEmptyFor is how long an agent keeps repeating an empty report after its last request ends.
	// If it sent that report only once and the packet were lost, its peers would still count its
	// slots as taken.
	repeatEmptyFor = 4 * repeatEvery
)

// ReportSchedule decides when to send [Pool.Loads] to the peers.
type ReportSchedule struct {
	Changed bool          // the load changed since the last report
	busy    bool          // the last report had requests in flight
	last    time.Time     // time of the last report
	gap     time.Duration // minimum delay after the last report
	end     time.Time     // when to stop repeating an empty report
}

// MarkSent records that a report of size bytes was sent.
func (s *ReportSchedule) MarkSent(now time.Time, busy bool, size int) {
	if s.Changed || busy {
		s.end = now.Add(repeatEmptyFor)
	}
	s.Changed, s.busy, s.last = false, busy, now
	s.gap = min(ShareEvery*time.Duration(1+size/packetSize), repeatEvery)
}

// Wait returns the time until the next report, or a negative value if none is
// needed.
func (s *ReportSchedule) Wait(now time.Time) time.Duration {
	switch {
	case s.Changed:
		return max(0, s.last.Add(s.gap).Sub(now))
	case s.busy || now.Before(s.end):
		return max(0, s.last.Add(repeatEvery).Sub(now))
	default:
		return -1
	}
}
