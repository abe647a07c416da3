package requestlog

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

// MaxKeys bounds the keys that are noted in one day. An issuer may have any number of subjects.
const MaxKeys = 10_000

// Keys notes what a gateway's keys and ledger do not tell about today's use of limits: how often a key was refused,
// and the limits of a token's subject. The zero value is ready to use, and it is safe for concurrent use.
type Keys struct {
	mu   sync.Mutex
	day  int64
	byID map[string]Key
}

// Key is what [Keys] knows of one key.
type Key struct {
	Limits  quota.Limits
	Refused int64
}

// Note records a request of a key that has limits.
func (k *Keys) Note(now time.Time, id string, limits quota.Limits, refused bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.advanceLocked(now)
	key, known := k.byID[id]
	if !known && len(k.byID) >= MaxKeys && (!refused || !k.evictLocked()) {
		return
	}
	if key.Limits = limits; refused {
		key.Refused++
	}
	k.byID[id] = key
}

// evictLocked looks at a few keys for one that was never refused. It removes that key and reports whether it found one.
func (k *Keys) evictLocked() bool {
	candidates := 8
	for id, key := range k.byID {
		if key.Refused == 0 {
			delete(k.byID, id)
			return true
		}
		if candidates--; candidates == 0 {
			break
		}
	}
	return false
}

// Today returns the keys that were noted since midnight UTC, by ID.
func (k *Keys) Today(now time.Time) map[string]Key {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.advanceLocked(now)
	return maps.Clone(k.byID)
}

func (k *Keys) advanceLocked(now time.Time) {
	if day := now.Unix() / (24 * 60 * 60); day != k.day || k.byID == nil {
		k.day, k.byID = day, map[string]Key{}
	}
}
