// Package voucher is a region's word for a request that its gateway sends on to
// another region's: who had sent it, by which key and in which class, and that it has
// made its one hop. It is signed by the region's certificate of the fleet, travels in
// a header field of the request, and is good for one request at one region for a
// short time.
package voucher

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions"
)

// domain keeps a voucher's signature from being good for anything else.
const domain fleet.Domain = "rhumb voucher v1"

const (
	// lifetime is how far a voucher's time may be from the receiver's, either way: the
	// two clocks' difference and the way. A region whose clock is further off can't
	// spill, and says so in its log; its own clients are served all the same.
	lifetime = 30 * time.Second

	// maxSeen is how many vouchers are remembered, lest one be used twice: 2,000 spilled
	// requests a second for twice a lifetime, in which each is good. More are refused.
	maxSeen = 1 << 17
)

// Errors of [Checker.Check]. A request with a bad voucher was sent by a region that
// this one does not understand, or by nobody's.
var (
	ErrMalformed = errors.New("malformed spillover token")
	ErrForged    = errors.New("spillover token is not signed by its source region")
	ErrElsewhere = errors.New("spillover token is addressed to another region")
	ErrTime      = errors.New("spillover token's timestamp is more than 30s from the local clock")
	ErrUsed      = errors.New("spillover token was already used")
)

// Voucher is what a region says of a request.
type Voucher struct {
	From  regions.ID        `json:"from"`
	To    regions.ID        `json:"to"`
	Model regions.ModelName `json:"model"`
	// Key is the id of the API key that the client used, which was checked and charged.
	Key   string        `json:"key,omitempty"`
	Class regions.Class `json:"class,omitempty"`
	// Same is the fingerprint that a pod's model must have to go on with an answer that
	// another has begun; the zero value accepts any.
	Same regions.Fingerprint `json:"same,omitzero"`
	// At is when it was made, in Unix milliseconds.
	At int64 `json:"at"`
	// Nonce tells it from all others.
	Nonce []byte `json:"nonce"`
}

// Guest is the request that it is for.
func (v *Voucher) Guest() regions.Guest {
	return regions.Guest{From: v.From, Model: v.Model, Key: v.Key, Class: v.Class, Same: v.Same}
}

// nonceSize is enough that two never meet.
const nonceSize = 12

// Issue makes the field for a request that goes to a region.
func Issue(by *fleet.Identity, to regions.ID, req regions.Request, now time.Time) string {
	v := Voucher{
		From: regions.ID(by.Cert.Name), To: to, Model: req.Model, Key: req.Key, Class: req.Class, Same: req.Same,
		At: now.UnixMilli(), Nonce: make([]byte, nonceSize),
	}
	_, _ = rand.Read(v.Nonce) // it does not fail
	payload, err := json.Marshal(v)
	if err != nil {
		return "" // plain data always marshals
	}
	return by.Token(domain, payload)
}

// Checker checks the vouchers that come to one region. It is safe for concurrent use.
type Checker struct {
	region regions.ID
	signer *fleet.TokenVerifier

	mu        sync.Mutex
	seen, was map[[nonceSize]byte]struct{} // of this lifetime and the one before
	turned    time.Time                    // when seen was begun
}

// NewChecker makes a checker that trusts the fleet.
func NewChecker(region regions.ID, roots *fleet.Roots) *Checker {
	return &Checker{region: region, signer: fleet.NewTokenVerifier(roots), seen: map[[nonceSize]byte]struct{}{}}
}

// Check reads and checks a voucher, and uses it up. The error wraps one of the
// package's.
func (c *Checker) Check(field string, now time.Time) (Voucher, error) {
	v, token, err := read(field)
	if err != nil {
		return Voucher{}, err
	}
	cert, err := c.signer.Verify(domain, token, now)
	switch {
	case err != nil:
		return Voucher{}, fmt.Errorf("%w: %w", ErrForged, err)
	case cert.Role != fleet.RoleRegion || cert.Name != string(v.From):
		return Voucher{}, fmt.Errorf("%w: %q signed for %q", ErrForged, cert.Name, v.From)
	}
	if v.To != c.region {
		return Voucher{}, fmt.Errorf("%w: %q", ErrElsewhere, v.To)
	}
	if v.From == c.region {
		return Voucher{}, fmt.Errorf("%w: this region issued it", ErrElsewhere)
	}
	if off := now.Sub(time.UnixMilli(v.At)); off.Abs() > lifetime {
		return Voucher{}, fmt.Errorf("%w: %v; synchronize the clocks of %s and %s", ErrTime, off.Round(time.Millisecond), v.From, c.region)
	}
	if !c.use([nonceSize]byte(v.Nonce), now) {
		return Voucher{}, ErrUsed
	}
	return v, nil
}

// read reads a field and believes nothing of it.
func read(field string) (Voucher, fleet.Token, error) {
	token, err := fleet.ParseToken(field)
	if err != nil {
		return Voucher{}, token, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	var v Voucher
	if err := json.Unmarshal(token.Message, &v); err != nil {
		return Voucher{}, token, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if len(v.Nonce) != nonceSize || v.From.Validate() != nil {
		return Voucher{}, token, ErrMalformed
	}
	return v, token, nil
}

// use takes a nonce, and reports whether it was not taken before. Two generations are
// kept, so that each is remembered for as long as its voucher may come.
func (c *Checker) use(nonce [nonceSize]byte, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.turned) > 2*lifetime {
		c.was, c.seen, c.turned = c.seen, map[[nonceSize]byte]struct{}{}, now
	}
	_, before := c.was[nonce]
	_, again := c.seen[nonce]
	if before || again || len(c.seen) >= maxSeen {
		return false
	}
	c.seen[nonce] = struct{}{}
	return true
}
