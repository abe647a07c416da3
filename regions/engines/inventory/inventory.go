// Package inventory asks pods. It finds out what runs behind the addresses that discovery reports: which protocols a
// pod serves, its engine, its models and their LoRA adapters. It runs the rounds of health checks, in the way that
// each engine requires, and holds the credential and TLS settings for reaching pods. It has no schedule of its own:
// probe.Runner calls [Inventory.Check] and [Inventory.Inspect].
//
// pace.go keeps slow model lists out of the health checks. serveas.go serves a pod's model under another name.
// router.go counts the workers behind a router.
package inventory

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/probetimeout"
	"github.com/rhumb-lb/rhumb/regions/caches/hitrate"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

const (
	// inspectEvery is the interval between inspections of a pod in which no round has found a change.
	inspectEvery = 5 * time.Second
	// In a large pool, the interval is up to inspectGapPerPod for each pod, and at most maxInspectGap.
	inspectGapPerPod = 20 * time.Millisecond
	maxInspectGap    = 20 * time.Second
	// inspectTimeout bounds each step of an inspection.
	inspectTimeout = 3 * time.Second
	// inspection is the name of that check in the log.
	inspection = "inspection"
	// maxInspections is the maximum number of pods inspected concurrently.
	maxInspections = 128
)

// DialFunc opens a connection.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// Inventory inspects a set of pods. It is safe for concurrent use.
type Inventory struct {
	// OnCacheUse, if set before the first scrape, receives the growth of each pod's prefix cache counters.
	OnCacheUse func(core.ModelName, hitrate.Tokens)
	// OnRanks, if set before the first scrape, receives the result of [engine.Metrics.Ranks] for each scrape.
	OnRanks func(core.PodID, []capacity.Load)
	// ExtraPaths, if set before the first round, returns the further paths that clients may request.
	ExtraPaths func() []string

	dial     DialFunc
	requests func(core.PodID) int
	timeouts Timeouts
	log      *slog.Logger
	client   *triton.Client
	reacher  *triton.Client // like client, but connects within Timeouts.Reach
	access   atomic.Pointer[Access]
	running  chan struct{} // one token per inspection in progress
	checking chan struct{} // one token per health check in progress
	changed  chan struct{}
	// anyRouter is set once a pod has been a router. Until then, requests need not look their pod up.
	anyRouter atomic.Bool

	mu      sync.RWMutex // guards the following and every entry
	entries []*entry
	byID    map[core.PodID]*entry
	byAddr  map[netip.AddrPort]*entry
}

// entry holds one pod's inspection state.
type entry struct {
	state
	inspected time.Time        // when the last inspection began; zero if the pod must be inspected again
	early     float64          // drawn from [0, 1) at that time; see inspectionGap
	checked   time.Time        // when the pod's secondary ports last responded
	unready   time.Time        // since when inspections have got status 503; zero if the last did not
	problems  map[string]error // the last of each check that is failing
	turns     turns
	verified  [len(defaultPorts)]verification
}

// state is what is known about a pod. Its slices are never modified.
type state struct {
	pod    core.Pod // as discovered, with labeled addresses and the default ports that were found
	server Server
	served engine.ByName // of server.Models
	ports  [core.OpenAI + 1]portState
	asleep bool // according to its last metrics
	kept   *keptConns
	survey survey

	rankCount rankCount
	contexts  slotContexts

	cacheCounters *hitrate.Tokens                  // from its last metrics; nil before the first
	gauges        map[core.ModelName]engine.Gauges // from its last metrics, if those lag; never modified

	distance            probetimeout.Distance
	indexDue            time.Time // see indexRest
	indexPace, listPace pace
	versionsRead        int               // the number of requests for a model's versions, by which models take turns
	lists               *engine.ListCache // of the OpenAI port; may be nil

	// These spare a pod without KServe from being asked again for what a round has just read.
	list        engine.List   // the last that was read
	listed      engine.ByName // of list.Models
	listIsFresh bool          // the last round read it, or found no sign of a restart since
	listAsked   time.Time     // when a round last asked for it
	misses      engine.Misses // of a router that lists one worker at a time; never modified
	info        engine.Info
	infoIsFresh bool // read since the last round
}

// New returns an empty inventory that connects to pods with dial. requests returns the number of requests that the
// region's agents have on a pod.
func New(dial DialFunc, requests func(core.PodID) int, access Access, timeouts Timeouts, log *slog.Logger) *Inventory {
	inv := &Inventory{
		dial: dial, requests: requests, timeouts: timeouts, log: log, changed: make(chan struct{}, 1),
		running: make(chan struct{}, maxInspections), checking: make(chan struct{}, maxChecks),
	}
	inv.client = triton.New(triton.Options{Dial: inv.Dial, Prepare: inv.Prepare})
	inv.reacher = triton.New(triton.Options{Dial: inv.reach, Prepare: inv.Prepare})
	inv.access.Store(&access)
	return inv
}

// Changed receives a value when [Inventory.Catalog] may have a new result.
func (inv *Inventory) Changed() <-chan struct{} { return inv.changed }

// SetPods replaces the set of pods. Findings are kept while a pod's ID and addresses stay the same. If its host name
// has moved, its models are kept until it has been inspected again.
func (inv *Inventory) SetPods(pods []core.Pod) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	old := inv.byID
	inv.entries, inv.byID = nil, map[core.PodID]*entry{}
	for _, p := range pods {
		p = core.LabelPod(p)
		e := old[p.ID]
		if e != nil && e.pod.FindPorts && p.FindPorts && e.pod.HTTP == p.HTTP {
			p.GRPC, p.Metrics = e.pod.GRPC, e.pod.Metrics
		}
		if e == nil || !isInspectedAlike(&e.pod, &p) {
			e = newEntry(&p, e)
		}
		e.pod = p
		inv.entries, inv.byID[p.ID] = append(inv.entries, e), e
	}
	inv.indexLocked()
}

// isInspectedAlike reports whether the findings on one pod hold for the other.
func isInspectedAlike(p, q *core.Pod) bool {
	hasSamePorts := p.FindPorts == q.FindPorts && p.HTTP == q.HTTP && p.OpenAI == q.OpenAI && p.GRPC == q.GRPC
	return hasSamePorts && p.Engine == q.Engine
}

// newEntry returns the entry of a pod. last is that of an earlier pod with its ID, or nil.
func newEntry(p *core.Pod, last *entry) *entry {
	e := &entry{state: state{kept: new(keptConns)}, problems: map[string]error{}}
	if last != nil && hasSameURL(p, &last.pod) {
		e.server, e.served, e.distance = last.server, last.served, last.distance
		e.list, e.listed = last.list, last.listed
	}
	return e
}

// hasSameURL reports whether two pods have one host name, path and ports for HTTP.
func hasSameURL(p, q *core.Pod) bool {
	return p.Host != "" && p.Host == q.Host && p.Path == q.Path && p.HTTP.Port() == q.HTTP.Port() && p.OpenAI.Port() == q.OpenAI.Port()
}

// indexLocked rebuilds byAddr.
func (inv *Inventory) indexLocked() {
	inv.byAddr = map[netip.AddrPort]*entry{}
	for _, e := range inv.entries {
		p := &e.pod
		for _, at := range [...]netip.AddrPort{p.HTTP, p.GRPC, p.OpenAI, p.Metrics} {
			if at.IsValid() {
				inv.byAddr[at] = e
			}
		}
	}
}

// Refresh makes an inspection due, for a pod that may have restarted.
func (inv *Inventory) Refresh(id core.PodID) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if e := inv.byID[id]; e != nil {
		e.checked, e.inspected = time.Time{}, time.Time{}
	}
}

// Server returns the result of a pod's last successful inspection, or the zero Server.
func (inv *Inventory) Server(id core.PodID) Server {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	if e := inv.byID[id]; e != nil {
		return e.server
	}
	return Server{}
}

// EngineName returns the name of the engine in a pod's [Inventory.Server], without copying the rest.
func (inv *Inventory) EngineName(id core.PodID) string {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	if e := inv.byID[id]; e != nil {
		return e.server.Engine.Name
	}
	return ""
}

// Pod returns a pod as it was discovered, with labeled addresses, or the zero Pod.
func (inv *Inventory) Pod(id core.PodID) core.Pod { return inv.find(id).pod }

// find returns a copy of a pod's state, or the zero state.
func (inv *Inventory) find(id core.PodID) state {
	if e := inv.entry(id); e != nil {
		return inv.snapshot(e)
	}
	return state{}
}

// entry returns a pod's entry, or nil.
func (inv *Inventory) entry(id core.PodID) *entry {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	return inv.byID[id]
}

// podAt returns the pod at addr, or the zero Pod.
func (inv *Inventory) podAt(addr netip.AddrPort) core.Pod {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	if e := inv.byAddr[addr]; e != nil {
		return e.pod
	}
	return core.Pod{}
}

func (inv *Inventory) snapshot(e *entry) state {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	return e.state
}

// at returns the state of the pod at addr, or the zero state.
func (inv *Inventory) at(addr netip.AddrPort) state {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	if e := inv.byAddr[addr]; e != nil {
		return e.state
	}
	return state{}
}

// updateAt calls change with the state of the pod at addr, if there is one.
func (inv *Inventory) updateAt(addr netip.AddrPort, change func(*state)) {
	inv.mu.Lock()
	defer inv.mu.Unlock()
	if e := inv.byAddr[addr]; e != nil {
		change(&e.state)
	}
}

// report logs err unless the same problem was the last one logged for this pod and check. A nil err
// marks the problem as solved.
func (inv *Inventory) report(e *entry, check string, err error) {
	inv.mu.Lock()
	if err == nil {
		delete(e.problems, check)
		inv.mu.Unlock()
		return
	}
	id, last := e.pod.ID, e.problems[check]
	e.problems[check] = err
	inv.mu.Unlock()
	if last == nil || kindOf(err) != kindOf(last) {
		inv.log.Warn("pod check failed", "pod", id, "check", check, "error", err)
	}
}

// Problem returns the error that best explains why a pod does not serve, or nil.
func (inv *Inventory) Problem(id core.PodID) error {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	e := inv.byID[id]
	if e == nil || len(e.problems) == 0 {
		return nil
	}
	return cmp.Or(e.problems[inspection], e.problems[slices.Min(slices.Collect(maps.Keys(e.problems)))])
}
