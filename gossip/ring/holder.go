package ring

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// maxGone is the number of most recently removed keys that are remembered.
const maxGone = 16

// Order is a keyring update issued by a director. The highest serial wins.
type Order struct {
	Serial uint64
	Use    ID   // primary key
	Gone   []ID // removed keys
}

// Holder holds a member's current keyring. It is safe for concurrent use and performs no I/O.
type Holder struct {
	// Changed is signaled when the keyring may need to be saved or published.
	Changed chan struct{}

	mu    sync.Mutex
	ring  Ring
	kept  []ID // keys known to be in the key file
	order Order
}

// NewHolder returns a Holder with the initial keyring r.
func NewHolder(r Ring) *Holder {
	return &Holder{Changed: make(chan struct{}, 1), ring: r, kept: r.IDs()}
}

// String returns the key IDs. Default struct formatting would print the secrets.
func (h *Holder) String() string { return fmt.Sprint(h.Ring().IDs()) }

// Ring returns the current keyring.
func (h *Holder) Ring() Ring {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ring
}

// Kept returns the IDs of the persisted keys.
func (h *Holder) Kept() []ID {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.kept
}

// Keep records which keys are in the key file.
func (h *Holder) Keep(ids []ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.kept = ids
	wakeup.Notify(h.Changed)
}

// Add installs a secret for decryption, unless it is already installed or was removed.
func (h *Holder) Add(s Secret) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, held := h.ring.Find(s.ID()); held || slices.Contains(h.order.Gone, s.ID()) {
		return nil
	}
	r, err := h.ring.Add(s)
	if err == nil {
		h.setLocked(r.Use(h.order.Use))
	}
	return err
}

func (h *Holder) setLocked(r Ring) {
	if !slices.Equal(r, h.ring) {
		h.ring = r
		wakeup.Notify(h.Changed)
	}
}

// Send makes an installed key the primary key, which encrypts outgoing packets,
// until the next keyring update.
func (h *Holder) Send(id ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.setLocked(h.ring.Use(id))
}

// Order returns the most recently applied keyring update.
func (h *Holder) Order() Order {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.order
}

// Obey applies the keyring update o if it is newer than the last one, and
// reports whether it did. A primary key that is not installed yet takes effect
// when it is added.
func (h *Holder) Obey(o Order) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o.Serial <= h.order.Serial {
		return false
	}
	h.order = o
	h.setLocked(h.ring.Use(o.Use).Drop(o.Gone))
	return true
}

// Next returns o with a higher serial. The new serial is at least the current Unix time in
// milliseconds, so that a director that has restarted and forgotten the last serial still issues a
// higher one.
func (o Order) Next(now time.Time) Order {
	o.Serial = max(o.Serial+1, uint64(max(0, now.UnixMilli())))
	return o
}

// Using returns o with id as the primary key.
func (o Order) Using(id ID) Order {
	o.Use = id
	return o.Returning(id)
}

// Without returns o with id marked as removed.
func (o Order) Without(id ID) Order {
	o = o.Returning(id)
	o.Gone = append(o.Gone, id)
	o.Gone = o.Gone[max(0, len(o.Gone)-maxGone):]
	return o
}

// Returning returns o with id no longer marked as removed.
func (o Order) Returning(id ID) Order {
	o.Gone = slices.DeleteFunc(slices.Clone(o.Gone), func(g ID) bool { return g == id })
	return o
}
