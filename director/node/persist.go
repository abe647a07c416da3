package node

import (
	"context"
	"time"
)

// saveEvery is how often the state is written, changed or not: always the same
// work, 30 KB for three regions, and never more than five seconds of the regions'
// words are lost. What is learnt or judged anew is written at once, but for
// saveApart, so that a flapping region does not wear the disk out.
const (
	saveEvery = 5 * time.Second
	saveApart = 500 * time.Millisecond
)

// save keeps the state every saveEvery and soon after something decisive changed,
// and once more at the end, until ctx is done. Nothing is kept before enough of
// the fleet was heard of: what is on disk knows more.
func (n *Node) save(ctx context.Context) error {
	tick := time.NewTicker(saveEvery)
	defer tick.Stop()
	keep := func() {
		if n.worlds.world.Load().synced {
			n.keep()
		}
	}
	apart := time.NewTimer(0)
	defer apart.Stop()
	for ctx.Err() == nil {
		keep()
		apart.Reset(saveApart)
		select {
		case <-ctx.Done():
		case <-apart.C:
		}
		select {
		case <-ctx.Done():
		case <-n.changed:
		case <-tick.C:
		}
	}
	if !n.isKilled() { // a crash keeps nothing
		keep()
	}
	return nil
}

// keep writes what is known now. What came from the file and was not heard of since stays.
func (n *Node) keep() {
	n.keeping.Lock()
	defer n.keeping.Unlock()
	s, w := n.keeper.State(), n.worlds.world.Load()
	complete := s.Gossip.Complete
	s.Saved, s.Gossip = n.opts.Now().Round(0), n.gossip.Memory()
	if w.synced {
		s.Names, s.Control, s.Credit, s.Memory = w.learnt, w.control, w.credit, n.census.Result().Memory()
	} else {
		s.Gossip.Complete = complete
	}
	n.keeper.Keep(s)
}
