package gossip

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// EpochStore keeps a member's epoch over restarts. It is asked once by New and
// told of each new epoch before anything is said under it.
type EpochStore interface {
	// Load gives the last saved epoch, 0 if there is none.
	Load() (uint64, error)
	Save(epoch uint64) error
}

// memoryEpochs is the EpochStore of who has no disk.
type memoryEpochs struct{}

func (memoryEpochs) Load() (uint64, error) { return 0, nil }

func (memoryEpochs) Save(uint64) error { return nil }

// firstEpoch takes the epoch after the stored one and after every remembered mark
// of this member. If there is none after it, the version goes on instead.
func (n *Node) firstEpoch() error {
	stored, err := n.epochs.Load()
	if err != nil {
		return fmt.Errorf("load the epoch of %q: %w", n.opts.Name, err)
	}
	for _, m := range n.opts.Memory.Marks {
		if n.isOwn(fleet.Role(m.Role), m.Origin) && m.Epoch < wire.MaxEpoch {
			stored = max(stored, m.Epoch)
		}
	}
	n.own.epoch = min(stored, wire.MaxEpoch-2) + 1
	for _, m := range n.opts.Memory.Marks {
		if n.isOwn(fleet.Role(m.Role), m.Origin) && m.Epoch == n.own.epoch {
			n.own.version = max(n.own.version, m.Version)
		}
	}
	if err := n.epochs.Save(n.own.epoch); err != nil {
		return fmt.Errorf("save the epoch of %q: %w", n.opts.Name, err)
	}
	return nil
}

// outrank goes above a record of this member's own name that is ahead of it: one
// of before a restart without memory, or of another process of the same name.
// Everything is published again under the new epoch. Above the last epoch there
// are only versions.
func (n *Node) outrank(epoch, version uint64) {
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
	p.digests = digests{} // said anew, since what was said is behind by now
	p.mu.Unlock()

	n.metrics.outranked.Inc()
	n.log.Info("found a newer record under this member's name; advancing epoch", "epoch", now, "met_epoch", epoch, "met_version", version)
	if err := n.epochs.Save(now); err != nil {
		n.log.Warn("failed to save epoch; it will be recovered from peers after a restart", "epoch", now, "err", err)
	}
	n.republish()
	p.nudge()
}

// correct sends an origin the newest record that is known of it: a member that
// restarted without its epoch learns so above what it has to go. A duplicated or
// overtaken packet causes one too, which its origin ignores.
func (i *intake) correct(k slot) {
	node, raw := i.members.find(k.origin), i.store.raw(k)
	if node == nil || raw == nil || !again(i.lastCorrected, k.origin, i.now()) {
		return
	}
	i.deliver(node, k, raw)
}
