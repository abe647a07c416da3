// Package challenge implements the status probe. A director sends a random nonce to a region's
// endpoint, and the agent signs it together with its status. The response proves that the
// endpoint belongs to the region and is alive now, and delivers the status even when gossip is
// down.
//
// The request is a [fleet.Token] in the URL query. The response is a 64-byte signature
// followed by a [wire.State] with the statuses of the region's agents (the responder's first)
// and their certificates.
package challenge

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Path is the URL path of the probe. Requests use GET with the token in the nonce parameter.
const Path = "/rhumb/status"

// These signature domains are labels that are signed together with a request or response, so that the
// signature is not valid for any other kind of message.
const (
	requestDomain  fleet.Domain = "rhumb status question v1"
	responseDomain fleet.Domain = "rhumb status answer v1"
)

const (
	// MaxAnswer is the maximum response size in bytes: the largest possible status, plus as much
	// again for other agents and certificates. A response with 8 models is 2 KB.
	MaxAnswer = 2 * wire.MaxEnvelope

	// nonceSize is the length of a nonce in bytes. With 128 random bits, a response cannot be signed in
	// advance.
	nonceSize = 16

	// maxSeen is the minimum number of nonces remembered to reject replayed requests: three minutes'
	// worth at maxRate. An older request can be replayed, but the response is signed for the old
	// nonce and so cannot satisfy a new probe.
	maxSeen = 4096

	// maxRate is the maximum number of probes answered per second, which is enough for ten directors.
	// Each probe costs 0.12 ms of CPU time. With more directors, some probes are refused, and a
	// director's copy of the status goes stale once four of its probes in a row have failed.
	maxRate = 20
)

// Errors for rejected requests and responses. Certificate errors wrap [fleet.ErrRefused]
// instead.
var (
	ErrMalformed = errors.New("malformed status probe message")
	ErrElsewhere = errors.New("status probe region mismatch")
	ErrRepeated  = errors.New("status probe nonce was already used")
	ErrTooMany   = fmt.Errorf("more than %d status probes per second", maxRate)
)

// Mark identifies the newest status that a director has stored for an agent, by its epoch (the agent's
// restart counter) and its version within that epoch.
type Mark struct {
	Agent   core.AgentID `json:"agent"`
	Epoch   uint64       `json:"epoch"`
	Version uint64       `json:"version"`
}

// Question is a status probe request.
type Question struct {
	Region core.RegionID `json:"region"`
	Nonce  []byte        `json:"nonce"`
	// Above is the epoch and version that the agent's next status must exceed. The director sets it if
	// the status in the previous response was older than the one it has stored, as happens when an
	// agent restarts without its saved epoch.
	Above *Mark `json:"above,omitempty"`
	// Roster is a list of names that the director lacks. The response has it if there is room.
	Roster core.RosterID `json:"roster,omitzero"`
}

// Sign returns the request with a new nonce, and the signed token to send to the region.
func (q Question) Sign(by *fleet.Identity) (Question, string) {
	q.Nonce = make([]byte, nonceSize)
	_, _ = rand.Read(q.Nonce)     // never fails
	message, _ := json.Marshal(q) // plain data always marshals
	return q, by.Token(requestDomain, message)
}

// Respondent answers status probes for one region. It is safe for concurrent use.
type Respondent struct {
	region core.RegionID
	signer *fleet.TokenVerifier

	mu               sync.Mutex
	seen, seenBefore map[[nonceSize]byte]bool // current and previous generation of nonces
	windowStart      time.Time                // start of the rate limit window
	requests         int                      // requests in that window
}

// NewRespondent returns a Respondent that accepts probes from directors certified by roots.
func NewRespondent(region core.RegionID, roots *fleet.Roots) *Respondent {
	return &Respondent{region: region, signer: fleet.NewTokenVerifier(roots), seen: map[[nonceSize]byte]bool{}}
}

// Speaker supplies the identity and statuses for probe responses. gossip.Node
// implements it.
type Speaker interface {
	Identity() *fleet.Identity
	// Account returns the latest status of each agent in the region, with a new
	// signature on the local agent's. If mark is not nil, it gives an epoch and
	// version that the named agent must exceed.
	Account(mark *Mark) (*wire.State, error)
	// Roster returns an encoded roster, or nil if the speaker lacks it.
	Roster(core.RosterID) []byte
}

// Respond verifies a request token and returns the signed response.
func (r *Respondent) Respond(token string, by Speaker, now time.Time) ([]byte, error) {
	q, err := r.verifyRequest(token, now)
	if err != nil {
		return nil, err
	}
	state, err := by.Account(q.Above)
	if err != nil {
		return nil, err
	}
	if q.Roster != (core.RosterID{}) {
		if state.Roster = by.Roster(q.Roster); proto.Size(state) > MaxAnswer-ed25519.SignatureSize {
			state.Roster = nil
		}
	}
	return q.signResponse(by.Identity(), state)
}

// verifyRequest parses a request and checks that it is signed by a director, addressed to this region
// and not a replay.
func (r *Respondent) verifyRequest(token string, now time.Time) (Question, error) {
	t, err := fleet.ParseToken(token)
	if err != nil {
		return Question{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	var q Question
	if err := json.Unmarshal(t.Message, &q); err != nil {
		return Question{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if len(q.Nonce) != nonceSize {
		return Question{}, fmt.Errorf("%w: nonce of %d bytes, want %d", ErrMalformed, len(q.Nonce), nonceSize)
	}
	by, err := r.signer.Verify(requestDomain, t, now)
	switch {
	case err != nil:
		return Question{}, err
	case by.Role != fleet.RoleDirector:
		return Question{}, fmt.Errorf("%w: status probes must be signed by a director, got %s %q", fleet.ErrRefused, by.Role, by.Name)
	case q.Region != r.region:
		return Question{}, fmt.Errorf("%w: director %q addressed region %q", ErrElsewhere, by.Name, q.Region)
	}
	return q, r.useNonce([nonceSize]byte(q.Nonce), now)
}

// useNonce records a nonce. It fails if the nonce was already used or the rate limit is exceeded.
func (r *Respondent) useNonce(nonce [nonceSize]byte, now time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen[nonce] || r.seenBefore[nonce] {
		return ErrRepeated
	}
	if since := now.Sub(r.windowStart); since < 0 || since >= time.Second {
		r.windowStart, r.requests = now, 0
	}
	if r.requests++; r.requests > maxRate {
		return ErrTooMany
	}
	if len(r.seen) >= maxSeen {
		r.seenBefore, r.seen = r.seen, map[[nonceSize]byte]bool{}
	}
	r.seen[nonce] = true
	return nil
}

// signResponse encodes and signs the response to q.
func (q *Question) signResponse(by *fleet.Identity, state *wire.State) ([]byte, error) {
	b, err := wire.EncodeState(state)
	if err != nil {
		return nil, err
	}
	if len(b) > MaxAnswer-ed25519.SignatureSize {
		return nil, fmt.Errorf("status probe response is %d bytes, at most %d allowed", len(b), MaxAnswer-ed25519.SignatureSize)
	}
	return append(by.Sign(responseDomain, q.signedBytes(b)), b...), nil
}

// Open verifies that a response was signed by the probed region for this nonce. It returns the
// region's certificate and the state, whose records the caller must still verify.
func (q *Question) Open(answer []byte, signer *fleet.TokenVerifier, now time.Time) (*fleet.Cert, *wire.State, error) {
	if len(answer) < ed25519.SignatureSize || len(answer) > MaxAnswer {
		return nil, nil, fmt.Errorf("%w: %d bytes, want %d to %d",
			ErrMalformed, len(answer), ed25519.SignatureSize, MaxAnswer)
	}
	sig, b := answer[:ed25519.SignatureSize], answer[ed25519.SignatureSize:]
	state, err := wire.DecodeState(b)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if len(state.GetCerts()) == 0 {
		return nil, nil, fmt.Errorf("%w: no certificate", ErrMalformed)
	}
	by, err := signer.Cert(state.GetCerts()[0], now)
	switch {
	case err != nil:
		return nil, nil, err
	case by.Role != fleet.RoleRegion || by.Name != string(q.Region):
		return nil, nil, fmt.Errorf("%w: response signed by %s %q, want region %q", ErrElsewhere, by.Role, by.Name, q.Region)
	}
	return by, state, by.Verify(responseDomain, q.signedBytes(b), sig, now)
}

// signedBytes returns the bytes covered by a response's signature. The nonce has a fixed length, so
// no separator is needed.
func (q *Question) signedBytes(state []byte) []byte { return bytes.Join([][]byte{q.Nonce, state}, nil) }
