// Package challenge is the status probe: a director asks a region's endpoint with a nonce
// that nobody could foresee, and the region's agent signs its status together with it. So the
// answer says at once that the endpoint is the region's, that the region lives now and not
// when somebody recorded it, and how it does, also where no gossip comes through.
//
// A question is a token of the fleet ([fleet.Token]) in the query of a URL. An answer is a
// signature of 64 bytes and, to the end, what members exchange by push/pull ([wire.State]):
// the statuses of the region's agents, that of who answers first, and the certificates behind
// them.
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

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// Path is where a region's endpoint is asked, by GET with the question as the nonce of the
// query.
const Path = "/rhumb/status"

// The domains keep what is signed here from being good for anything else.
const (
	questionDomain fleet.Domain = "rhumb status question v1"
	answerDomain   fleet.Domain = "rhumb status answer v1"
)

const (
	// MaxAnswer is the most bytes of an answer: the largest status there can be, and as much
	// again for the region's other agents and the certificates. One of 8 models has 2 KB.
	MaxAnswer = 2 * wire.MaxEnvelope

	// nonceSize makes it useless to prepare answers for all nonces: 128 bits.
	nonceSize = 16

	// maxSeen is how many questions are remembered at least, lest one be asked again by who
	// overheard it. At the 20 that an agent answers in a second they are three minutes' worth,
	// and then a repeated question gets an answer that proves nothing to anybody.
	maxSeen = 4096

	// maxRate is how many questions an agent answers in a second. Ten directors ask 20, and
	// each costs 0.12 ms of a core. Of more directors each gets its answer less often: a
	// status is stale after four that are missing.
	maxRate = 20
)

// Why a question or an answer is not believed. What the fleet's certificates refuse wraps
// [fleet.ErrRefused].
var (
	ErrMalformed = errors.New("malformed status probe message")
	ErrElsewhere = errors.New("status probe region mismatch")
	ErrRepeated  = errors.New("status probe nonce was already used")
	ErrTooMany   = fmt.Errorf("more than %d status probes per second", maxRate)
)

// Mark is how far the records of an agent have come, by what a director holds.
type Mark struct {
	Agent   regions.AgentID `json:"agent"`
	Epoch   uint64          `json:"epoch"`
	Version uint64          `json:"version"`
}

// Question is what a director asks a region.
type Question struct {
	Region regions.ID `json:"region"`
	Nonce  []byte     `json:"nonce"`
	// Above tells an agent whose last answer was behind, as after a restart without its
	// epoch, what it has to go above to be believed.
	Above *Mark `json:"above,omitempty"`
}

// Ask makes a question, and the token that goes to the region.
func Ask(by *fleet.Identity, region regions.ID, above *Mark) (Question, string) {
	q := Question{Region: region, Nonce: make([]byte, nonceSize), Above: above}
	_, _ = rand.Read(q.Nonce) // it does not fail
	message, err := json.Marshal(q)
	if err != nil {
		return q, "" // plain data always marshals
	}
	return q, by.Token(questionDomain, message)
}

// Respondent hears the questions that come to one region. It is safe for concurrent use.
type Respondent struct {
	region regions.ID
	signer *fleet.TokenVerifier

	mu        sync.Mutex
	seen, was map[[nonceSize]byte]struct{} // the newest questions, and those before them
	second    time.Time                    // when the present one began
	heard     int                          // in it
}

// NewRespondent makes one that trusts the fleet.
func NewRespondent(region regions.ID, roots *fleet.Roots) *Respondent {
	return &Respondent{region: region, signer: fleet.NewTokenVerifier(roots), seen: map[[nonceSize]byte]struct{}{}}
}

// Speaker is who says how the region does: its agent's part in gossip.
type Speaker interface {
	Identity() *fleet.Identity
	// Account is the newest status of each of the region's agents, its own signed anew. Above,
	// if it is not nil, says what a director holds that is ahead of it.
	Account(above *Mark) (*wire.State, error)
}

// Respond answers a question, or says why not.
func (r *Respondent) Respond(token string, by Speaker, now time.Time) ([]byte, error) {
	q, err := r.hear(token, now)
	if err != nil {
		return nil, err
	}
	said, err := by.Account(q.Above)
	if err != nil {
		return nil, err
	}
	return q.answer(by.Identity(), said)
}

// hear reads a question that is to be answered: by a director, to this region, and for the
// first time.
func (r *Respondent) hear(token string, now time.Time) (Question, error) {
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
	by, err := r.signer.Verify(questionDomain, t, now)
	switch {
	case err != nil:
		return Question{}, err
	case by.Role != fleet.RoleDirector:
		return Question{}, fmt.Errorf("%w: status probes must be signed by a director, got %s %q", fleet.ErrRefused, by.Role, by.Name)
	case q.Region != r.region:
		return Question{}, fmt.Errorf("%w: director %q addressed region %q", ErrElsewhere, by.Name, q.Region)
	}
	return q, r.take([nonceSize]byte(q.Nonce), now)
}

// take takes a nonce, if it was not taken before and there are not too many at once.
func (r *Respondent) take(nonce [nonceSize]byte, now time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, again := r.seen[nonce]; again {
		return ErrRepeated
	}
	if _, before := r.was[nonce]; before {
		return ErrRepeated
	}
	if since := now.Sub(r.second); since < 0 || since >= time.Second {
		r.second, r.heard = now, 0
	}
	if r.heard++; r.heard > maxRate {
		return ErrTooMany
	}
	if len(r.seen) >= maxSeen {
		r.was, r.seen = r.seen, map[[nonceSize]byte]struct{}{}
	}
	r.seen[nonce] = struct{}{}
	return nil
}

// answer signs what a region says to a question.
func (q *Question) answer(by *fleet.Identity, said *wire.State) ([]byte, error) {
	b, err := wire.EncodeState(said)
	if err != nil {
		return nil, err
	}
	if len(b) > MaxAnswer-ed25519.SignatureSize {
		return nil, fmt.Errorf("status probe response is %d bytes, at most %d allowed", len(b), MaxAnswer-ed25519.SignatureSize)
	}
	return append(by.Sign(answerDomain, q.signed(b)), b...), nil
}

// Open reads the answer to the question, which only an agent of the region can have given
// since it was asked. It gives the region's certificate with what was said; the records in it
// are to be judged as all others.
func (q *Question) Open(answer []byte, signer *fleet.TokenVerifier, now time.Time) (*fleet.Cert, *wire.State, error) {
	if len(answer) < ed25519.SignatureSize || len(answer) > MaxAnswer {
		return nil, nil, fmt.Errorf("%w: %d bytes", ErrMalformed, len(answer))
	}
	sig, b := answer[:ed25519.SignatureSize], answer[ed25519.SignatureSize:]
	said, err := wire.DecodeState(b)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if len(said.GetCerts()) == 0 {
		return nil, nil, fmt.Errorf("%w: no certificate", ErrMalformed)
	}
	by, err := signer.Cert(said.GetCerts()[0], now)
	switch {
	case err != nil:
		return nil, nil, err
	case by.Role != fleet.RoleRegion || by.Name != string(q.Region):
		return nil, nil, fmt.Errorf("%w: response signed by %s %q, want region %q", ErrElsewhere, by.Role, by.Name, q.Region)
	}
	return by, said, by.Verify(answerDomain, q.signed(b), sig, now)
}

// signed is what the signature of an answer covers. The nonce has a fixed length.
func (q *Question) signed(said []byte) []byte { return bytes.Join([][]byte{q.Nonce, said}, nil) }
