package statefile

import (
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// Keeper persists one director's state. A write that fails or hangs is logged and does not stop the director.
type Keeper struct {
	path   string // empty disables persistence
	log    *slog.Logger
	failed func()
	disk   userfile.Disk

	mu        sync.Mutex // held for a write; guards the fields below
	state     State
	lastError string // empty if the last write succeeded
}

// NewKeeper restores the state at path; an empty path disables persistence. An unusable file is renamed and
// logged. failed is called for each failed write.
func NewKeeper(path string, o Owner, now time.Time, log *slog.Logger, failed func()) *Keeper {
	k := &Keeper{path: path, log: log, failed: failed}
	if path != "" {
		s, err := userfile.OnDisk(&k.disk, func() (State, error) { return Load(path, o) })
		switch {
		case err == nil && s.Saved.IsZero(): // the previous process saved only its gossip epoch; see [State.Epoch]
			k.state = s
			log.Info("no state yet", "file", path, "epoch", s.Epoch)
		case err == nil:
			k.state = s
			log.Info("state restored", "file", path, "age", now.Sub(s.Saved).Round(time.Second), "regions", len(s.Control.Verdicts), "names", len(s.Names))
		case errors.Is(err, fs.ErrNotExist):
			log.Info("no state yet", "file", path)
		default:
			log.Error("starting without state: the state file could not be used", "file", path, "error", err)
		}
	}
	k.state.Owner = o
	return k
}

// State returns the restored or last saved state.
func (k *Keeper) State() State {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state
}

// Load implements gossip.EpochStore.
func (k *Keeper) Load() (uint64, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state.Epoch, nil
}

// Save implements gossip.EpochStore by writing the epoch synchronously. A failed write is logged but not returned,
// because after a restart the director can also learn its last epoch from its peers.
func (k *Keeper) Save(epoch uint64) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state.Epoch = epoch
	k.writeLocked()
	return nil
}

// Keep saves s, after replacing its Owner and Epoch with the current ones.
func (k *Keeper) Keep(s State) {
	k.mu.Lock()
	defer k.mu.Unlock()
	s.Owner, s.Epoch = k.state.Owner, k.state.Epoch
	k.state = s
	k.writeLocked()
}

// writeLocked writes the file and logs when the error status changes.
func (k *Keeper) writeLocked() {
	if k.path == "" {
		return
	}
	state := k.state
	err := k.disk.Do(func() error { return Save(k.path, state) })
	message := ""
	if err != nil {
		k.failed()
		message = err.Error()
	}
	switch {
	case message == k.lastError:
	case message == "":
		k.log.Info("state file is writable again", "file", k.path)
	default:
		k.log.Error("failed to save state; a restart will use the last saved state", "file", k.path, "error", err)
	}
	k.lastError = message
	diagnostics.Wrote(k.log, "the state file", err)
}
