// Package spilltoken implements signed, single-use spillover tokens. A token names a forwarded
// request's source region, API key and priority, and shows that the request must not be forwarded
// again. The token is signed with the source region's fleet identity, sent in a header, and valid
// briefly at one target region.
package spilltoken

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/replay"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// domain separates these signatures from all others made with the same key.
const domain fleet.Domain = "rhumb voucher v1"

// lifetime is the allowed difference between a token's timestamp and the receiver's clock,
// covering skew and transit. A region whose clock is further off cannot spill over, which is
// logged, but still serves its own clients.
const lifetime = 30 * time.Second

// Errors returned by [Checker.Check].
var (
	ErrMalformed = errors.New("malformed spillover token")
	ErrForged    = errors.New("spillover token is not signed by its source region")
	ErrElsewhere = errors.New("spillover token is addressed to another region")
	ErrTime      = errors.New("spillover token's timestamp is more than 30s from the local clock")
	ErrUsed      = errors.New("spillover token was already used")
)

// Token is the signed content of a spillover token.
type Token struct {
	From  core.RegionID  `json:"from"`
	To    core.RegionID  `json:"to"`
	Model core.ModelName `json:"model"`
	// Key is the ID of the client's API key, which the source region has verified and
	// rate-limited.
	Key   string     `json:"key,omitempty"`
	Team  string     `json:"team,omitempty"`
	User  string     `json:"user,omitempty"`
	Class core.Class `json:"class,omitempty"`
	// Same is the model fingerprint (version and configuration) that a pod must have to resume a
	// response. The zero value accepts any.
	Same core.Fingerprint `json:"same,omitzero"`
	// Residency holds the request's geographies, which the target checks against its own certificate. A list of regions
	// needs no second check, because the token names its target.
	Residency core.Residency `json:"residency,omitempty"`
	// At is the issue time in Unix milliseconds.
	At int64 `json:"at"`
	// Nonce makes the token unique.
	Nonce []byte `json:"nonce"`
}

// SpilledIn returns the attributes that the token gives to a request spilled over
// from another region.
func (v *Token) SpilledIn() core.SpilledIn {
	return core.SpilledIn{From: v.From, Model: v.Model, Key: v.Key, Team: v.Team, User: v.User, Class: v.Class, Fingerprint: v.Same, Residency: v.Residency}
}

// Issue returns the header value for a request that spills over to the given region.
func Issue(by *fleet.Identity, to core.RegionID, req core.Query, now time.Time) string {
	v := Token{
		From: core.RegionID(by.Cert.Name), To: to, Model: req.Model, Key: req.Key, Team: req.Team, User: req.User, Class: req.Class, Same: req.Fingerprint,
		Residency: req.Residency.Geographies(), At: now.UnixMilli(), Nonce: replay.NewNonce(),
	}
	payload, _ := json.Marshal(v) // plain data always marshals
	return by.Token(domain, payload)
}

// Checker verifies the tokens that one region receives. It is safe for concurrent use.
type Checker struct {
	region core.RegionID
	signer *fleet.TokenVerifier
	nonces *replay.Guard
}

// NewChecker returns a Checker that trusts certificates issued by roots.
func NewChecker(region core.RegionID, roots *fleet.Roots) *Checker {
	return &Checker{region: region, signer: fleet.NewTokenVerifier(roots), nonces: replay.NewGuard(lifetime)}
}

// Check verifies a token and marks it as used. Its error wraps one of the package's errors.
func (c *Checker) Check(field string, now time.Time) (Token, error) {
	v, token, err := read(field)
	if err != nil {
		return Token{}, err
	}
	cert, err := c.signer.Verify(domain, token, now)
	switch {
	case err != nil:
		return Token{}, fmt.Errorf("%w: %w", ErrForged, err)
	case cert.Role != fleet.RoleRegion || cert.Name != string(v.From):
		return Token{}, fmt.Errorf("%w: %q signed for %q", ErrForged, cert.Name, v.From)
	}
	if v.To != c.region {
		return Token{}, fmt.Errorf("%w: %q", ErrElsewhere, v.To)
	}
	if v.From == c.region {
		return Token{}, fmt.Errorf("%w: this region issued it", ErrElsewhere)
	}
	if off := now.Sub(time.UnixMilli(v.At)); off.Abs() > lifetime {
		return Token{}, fmt.Errorf("%w: %v; synchronize the clocks of %s and %s", ErrTime, off.Round(time.Millisecond), v.From, c.region)
	}
	if !c.nonces.Use([replay.NonceSize]byte(v.Nonce), now) {
		return Token{}, ErrUsed
	}
	return v, nil
}

// read parses a token without verifying it.
func read(field string) (Token, fleet.Token, error) {
	token, err := fleet.ParseToken(field)
	if err != nil {
		return Token{}, token, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	var v Token
	if err := json.Unmarshal(token.Message, &v); err != nil {
		return Token{}, token, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if len(v.Nonce) != replay.NonceSize || v.From.Validate() != nil {
		return Token{}, token, ErrMalformed
	}
	return v, token, nil
}
