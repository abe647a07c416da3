package node

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// The state (30 KB for three regions) is written every saveEvery whether or not it changed, which keeps the work
// constant and bounds what a crash loses. Urgent changes are written sooner, but with at least saveApart between
// writes, so a flapping region cannot wear out the disk.
const (
	saveEvery = 5 * time.Second
	saveApart = 500 * time.Millisecond
)

// saveLoop writes the state periodically, after urgent changes and on shutdown. It writes nothing before the first sync
// with the fleet, because until then it would overwrite the saved state with a less complete one.
func (n *Node) saveLoop(ctx context.Context) error {
	tick := wakeup.NewTicker(saveEvery)
	defer tick.Stop()
	keep := func() {
		if n.loop.state.Load().synced {
			n.saveState()
		}
	}
	for ctx.Err() == nil {
		keep()
		wakeup.Sleep(ctx, saveApart)
		select {
		case <-ctx.Done():
		case <-n.changed:
		case <-tick.C:
		}
	}
	if !n.isKilled() { // a simulated crash saves nothing
		keep()
	}
	return nil
}

// saveState writes the current state, preserving restored data that has not been refreshed yet.
func (n *Node) saveState() {
	n.saveMu.Lock()
	defer n.saveMu.Unlock()
	s, w := n.keeper.State(), n.loop.state.Load()
	complete := s.Gossip.Complete
	s.Saved, s.Gossip = n.opts.Now().Round(0), n.gossip.Memory()
	s.Resolved, s.Listed = n.addresses.Resolved(), n.rules.Load().Listed
	if w.synced {
		s.Names, s.Control, s.Credit, s.Memory = w.labels.learnt, w.control, w.capacityCaps, n.clientStats.Result().Memory()
	} else {
		s.Gossip.Complete = complete
	}
	n.keeper.Keep(s)
}

// limitsFile returns the path of the file that holds the keys' daily token counts, or "" if nothing is saved.
func (o *Options) limitsFile() string {
	if o.StateFile == "" {
		return ""
	}
	return o.StateFile + ".limits"
}
