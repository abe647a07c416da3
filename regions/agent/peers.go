package agent

import (
	"context"
	"maps"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// share sends this agent's per-pod in-flight counts to the region's other
// agents, on every change and periodically while they are nonzero.
func (a *Agent) share(ctx context.Context) error {
	due := pool.ReportSchedule{Changed: true} // replace any report from before a restart
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		loaded := a.pool.LoadChanged()
		if due.Changed {
			loaded = nil // a report is already due, so do not wake up for every request
		}
		select {
		case <-ctx.Done():
			return nil
		case <-loaded:
			due.Changed = true
		case <-timer.C:
		}
		now := a.opts.Now()
		if due.Wait(now) == 0 {
			select {
			case <-a.pool.LoadChanged(): // the report covers this change
				due.Changed = true
			default:
			}
			busy, size := a.sharePods()
			due.MarkSent(now, busy, size)
		}
		if wait := due.Wait(now); wait >= 0 {
			timer.Reset(wait)
		}
	}
}

// sharePods publishes one load report. It returns whether any request is in
// flight, and the report's size in bytes.
func (a *Agent) sharePods() (busy bool, size int) {
	to := gossip.Audience{Role: gossip.RoleAgent, Region: a.opts.Region}
	loads, hints := a.pool.Loads(), a.local.Hints(a.opts.Now())
	if !a.gossip.Heeds(to) {
		return len(loads) > 0, 0
	}
	payload, err := wire.EncodePods(a.opts.Region, loads, hints)
	if err == nil {
		err = a.gossip.Publish(gossip.Record{Kind: wire.Kind_PODS, Payload: payload, Audience: to})
	}
	if err != nil {
		a.log.Error("failed to publish pod loads to peer agents", "error", err)
	}
	return len(loads) > 0, len(payload)
}

// peerReport is a peer agent's in-flight counts and their time of receipt.
type peerReport struct {
	loads    []wire.PodLoad
	received time.Time
}

// handlePeerReport stores and applies a load report from a peer agent.
func (a *Agent) handlePeerReport(r gossip.Received) {
	_, loads, hints, err := wire.DecodePods(r.Body.Payload)
	if err != nil {
		a.log.Warn("failed to decode pod loads from peer agent", "from", r.Body.Origin, "error", err)
		return
	}
	if err := a.local.MergeHints(r.Heard, r.Body.Origin, hints); err != nil {
		a.log.Warn("failed to decode conversations from peer agent", "from", r.Body.Origin, "error", err)
	}
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	w := peerReport{loads, r.Heard}
	a.peers[r.Body.Origin] = w
	a.applyPeerLocked(r.Body.Origin, w)
}

// reapplyPeersLocked applies the stored peer reports after the pod set changes.
// A pod that this agent has just discovered may already be full of peers'
// requests.
func (a *Agent) reapplyPeersLocked() {
	a.podNames = nil
	for agent, w := range a.peers {
		a.applyPeerLocked(agent, w)
	}
}

// applyPeerLocked passes a peer's report to the pool. It skips pods that are
// unknown here or whose ID hashes collide.
func (a *Agent) applyPeerLocked(agent string, w peerReport) {
	if a.podNames == nil {
		a.podNames = a.podNamesLocked()
	}
	var out []core.PodLoad
	for _, l := range w.loads {
		if id := a.podNames[l.Pod]; id != "" {
			out = append(out, core.PodLoad{Pod: id, Model: l.Model, InFlight: l.InFlight, Starting: l.Starting, Prefill: l.Prefill})
		}
	}
	a.pool.SetPeers(w.received, agent, out)
}

// podNamesLocked maps the hashes used in load reports to pod IDs. A hash shared
// by two pods maps to "".
func (a *Agent) podNamesLocked() map[uint32]core.PodID {
	out := map[uint32]core.PodID{}
	for _, p := range a.pods.Pods() {
		h := wire.PodHash(p.ID)
		if other, twice := out[h]; twice && other != p.ID {
			out[h] = ""
			continue
		}
		out[h] = p.ID
	}
	return out
}

// peersKept is how long the report of a peer that has gone silent is stored.
// The pool stops counting the report before that.
const peersKept = 10 * core.StatusEvery

// forgetPeers drops the reports of peers that have left or gone silent.
func (a *Agent) forgetPeers(now time.Time) {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	if len(a.peers) == 0 {
		return
	}
	maps.DeleteFunc(a.peers, func(_ string, w peerReport) bool { return now.Sub(w.received) > peersKept })
	for _, m := range a.gossip.Members() {
		if _, known := a.peers[m.Name]; known && m.State == gossip.MemberLeft {
			delete(a.peers, m.Name)
			a.pool.ForgetPeer(m.Name)
		}
	}
}
