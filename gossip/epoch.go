package gossip

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// EpochStore persists a member's epoch, a counter that increases on every start so that the member's
// new records supersede those from before the restart. New calls Load once, and Save is called for each
// new epoch.
type EpochStore interface {
	// Load returns the last saved epoch, or 0 if there is none.
	Load() (uint64, error)
	Save(epoch uint64) error
}

// memoryEpochs is an EpochStore that persists nothing.
type memoryEpochs struct{}

func (memoryEpochs) Load() (uint64, error) { return 0, nil }

func (memoryEpochs) Save(uint64) error { return nil }

// firstEpoch sets and saves the epoch for this run. It is normally one above both the saved epoch and
// the epochs of this member's own records from earlier runs (see [Mark]). If the epoch has reached its
// maximum and cannot grow, version numbers continue from the earlier run instead of starting over.
func (n *Node) firstEpoch() error {
	stored, err := n.epochs.Load()
	if err != nil {
		return fmt.Errorf("load the restart counter (epoch) of %q: %w", n.opts.Name, err)
	}
	for _, m := range n.opts.Memory.Marks {
		if n.isOwn(fleet.Role(m.Role), m.Origin) && m.Epoch < wire.MaxEpoch {
			stored = max(stored, m.Epoch)
		}
	}
	if stored == 0 && n.opts.EpochFromClock {
		stored = uint64(max(0, n.now().Unix()/60))
		n.guessedEpoch = stored + 1
	}
	n.own.epoch = min(stored, wire.MaxEpoch-2) + 1
	for _, m := range n.opts.Memory.Marks {
		if n.isOwn(fleet.Role(m.Role), m.Origin) && m.Epoch == n.own.epoch {
			n.own.version = max(n.own.version, m.Version)
		}
	}
	if err := n.epochs.Save(n.own.epoch); err != nil {
		return fmt.Errorf("save the restart counter (epoch) of %q: %w", n.opts.Name, err)
	}
	return nil
}

// advanceEpoch raises this member's epoch above that of a newer record bearing its name, then
// republishes its records. Such a record comes from before a restart that lost the epoch, or from a
// process with the same name. At the maximum epoch only the version advances.
func (n *Node) advanceEpoch(epoch, version uint64) {
	p := &n.own
	p.mu.Lock()
	if epoch < p.epoch || epoch == p.epoch && version <= p.version {
		p.mu.Unlock()
		return
	}
	p.epoch, p.version = epoch+1, 0
	if p.epoch == wire.MaxEpoch {
		p.epoch, p.version = epoch, version
	}
	now := p.epoch
	p.beats.Changed(n.now())
	p.digests = digestSchedule{} // the last digest is now stale; send a new one
	p.mu.Unlock()

	n.metrics.outranked.Inc()
	n.log.Info("found a newer record under this member's name; advancing epoch (the restart counter) past it", "epoch", now, "met_epoch", epoch, "met_version", version)
	if err := n.epochs.Save(now); err != nil {
		n.log.Warn("failed to save epoch (the restart counter); it will be recovered from peers after a restart", "epoch", now, "err", err)
	}
	n.republish()
	p.notify()
}

// sendCorrection sends the stored record for k back to the member that published it, so that the
// member can recover a lost epoch. Duplicated or reordered packets also trigger a correction, which
// the member then ignores.
func (i *receiver) sendCorrection(k recordKey) {
	node, raw := i.members.find(k.origin), i.store.raw(k)
	if node == nil || raw == nil || !allowSend(i.lastCorrected, k.origin, i.now()) {
		return
	}
	i.deliver(node, k, raw)
}
