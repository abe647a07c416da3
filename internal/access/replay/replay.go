// Package replay makes signed tokens single-use by remembering their nonces for as long as the tokens are valid.
package replay

import (
	"crypto/rand"
	"sync"
	"time"
)

// NonceSize is the length of a nonce in bytes, enough to make collisions negligible.
const NonceSize = 12

// maxSeen is the maximum number of nonces in one generation. With a generation of a minute, it allows about 2,000
// tokens per second. Further tokens are rejected.
const maxSeen = 1 << 17

// NewNonce returns a random nonce.
func NewNonce() []byte {
	nonce := make([]byte, NonceSize)
	_, _ = rand.Read(nonce) // never fails
	return nonce
}

// Guard remembers nonces in two generations, each of which lasts twice the tokens' lifetime. It is safe for concurrent use.
type Guard struct {
	lifetime time.Duration

	mu             sync.Mutex
	seen, previous map[[NonceSize]byte]bool
	rotated        time.Time // start of the current generation
}

// NewGuard returns a Guard for tokens whose time may be up to lifetime from the local clock.
func NewGuard(lifetime time.Duration) *Guard {
	return &Guard{lifetime: lifetime, seen: map[[NonceSize]byte]bool{}}
}

// Use records a nonce and reports whether it is new.
func (g *Guard) Use(nonce [NonceSize]byte, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Sub(g.rotated) > 2*g.lifetime {
		g.previous, g.seen, g.rotated = g.seen, map[[NonceSize]byte]bool{}, now
	}
	if g.seen[nonce] || g.previous[nonce] || len(g.seen) >= maxSeen {
		return false
	}
	g.seen[nonce] = true
	return true
}
