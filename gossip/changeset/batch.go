package changeset

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"
	"unique"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
)

const domain fleet.Domain = "rhumb change v1"

// maxBody is the maximum size in bytes of an encoded change. It fits a request to the admin API, and a key that lists
// a thousand models.
const maxBody = 40 << 10

// Batch is a list of signed changes, as they are submitted, exchanged and stored.
type Batch struct {
	// Certs are the operators' certificates, in DER form.
	Certs   [][]byte `json:"certs"`
	Changes []Signed `json:"changes"`
}

// Signed is a change with its operator's signature.
type Signed struct {
	// Body is the change as JSON.
	Body []byte `json:"body"`
	Sig  []byte `json:"sig"`
	// Cert is an index in the batch's certificates.
	Cert int `json:"cert"`
}

// Entry is a decoded change that keeps its signed form. It is immutable.
type Entry struct {
	Change
	id        uint64
	body, sig []byte
	cert      unique.Handle[string] // DER; most entries share one of a few
}

// Sign signs changes in the name of an operator, or of a job with [fleet.RoleAccessEditor].
func Sign(by *fleet.Identity, changes ...Change) (Batch, error) {
	entries, err := SignEntries(by, changes...)
	if err != nil {
		return Batch{}, err
	}
	b := Pack(entries)
	b.Certs = [][]byte{by.Cert.DER} // even without changes
	return b, nil
}

// SignEntries is like [Sign] for a signer who holds the set itself, and so need not verify the result.
func SignEntries(by *fleet.Identity, changes ...Change) ([]*Entry, error) {
	if err := checkSigner(by.Cert); err != nil {
		return nil, err
	}
	entries, cert := make([]*Entry, len(changes)), unique.Make(string(by.Cert.DER))
	for i, c := range changes {
		c.By = by.Cert.Name
		e, err := encode(&c)
		if err != nil {
			return nil, err
		}
		e.sig, e.cert = by.Sign(domain, e.body), cert
		entries[i] = e
	}
	return entries, nil
}

// Unsigned checks changes, and returns entries for a set that is neither saved nor exchanged.
func Unsigned(changes ...Change) (entries []*Entry, err error) {
	entries = make([]*Entry, len(changes))
	for i := range changes {
		if entries[i], err = encode(&changes[i]); err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// encode makes the checks of [decodeBody] without decoding, unless JSON would change the names.
func encode(c *Change) (e *Entry, err error) {
	body, err := json.Marshal(c)
	switch {
	case err != nil:
	case len(body) > maxBody || !utf8.ValidString(c.Kind+" "+c.Name+" "+c.By):
		e, err = newEntry(body)
	default:
		e, err = &Entry{Change: *c, id: idOf(body), body: body}, c.validate()
		e.At, e.Version = c.At.UTC(), slices.Clone(c.Version)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %.64q: %w", c.Kind, c.Name, err)
	}
	return e, nil
}

func idOf(body []byte) uint64 {
	sum := sha256.Sum256(body)
	return binary.BigEndian.Uint64(sum[:])
}

func newEntry(body []byte) (*Entry, error) {
	c, err := decodeBody(body)
	return &Entry{Change: c, id: idOf(body), body: body}, err
}

// checkSigner returns an error unless a certificate may sign some kind of change.
func checkSigner(c *fleet.Cert) error {
	switch c.Role {
	case fleet.RoleOperator, fleet.RoleAccessEditor:
		return nil
	case fleet.RoleAccessReader:
		return fmt.Errorf("%w: the credential %q is read-only", fleet.ErrRefused, c.Name)
	default:
		return fmt.Errorf("%w: the certificate belongs to %s %q; changes need an operator's (rhumb keygen operator NAME)", fleet.ErrRefused, c.Role, c.Name)
	}
}

// kindsOfEditors leaves out corrections of prices, which rewrite past bills, and the zone and the offered models.
var kindsOfEditors = []string{Key, Grace, TokenKind, budget.TeamKind, budget.PriceKind, Route}

// CheckScope returns an error unless a signer may make a kind of change.
func CheckScope(signer *fleet.Cert, kind string) error {
	if signer.Role == fleet.RoleOperator || slices.Contains(kindsOfEditors, kind) {
		return nil
	}
	return fmt.Errorf("%w: the credential %q may change only keys, teams, prices and routes, not a %s", fleet.ErrRefused, signer.Name, kind)
}

func decodeBody(body []byte) (c Change, err error) {
	if len(body) > maxBody {
		return c, fmt.Errorf("the change has %d bytes, at most %d are allowed; list fewer models", len(body), maxBody)
	}
	if err := json.Unmarshal(body, &c); err != nil {
		return c, fmt.Errorf("decode change: %w", err)
	}
	c.At = c.At.UTC() // some offsets can be decoded but not encoded, which would make the record unlistable
	return c, c.validate()
}

// Pack returns the signed form of entries.
func Pack(entries []*Entry) Batch {
	var b Batch
	index := map[unique.Handle[string]]int{}
	for _, e := range entries {
		i, listed := index[e.cert]
		if !listed {
			i = len(b.Certs)
			index[e.cert], b.Certs = i, append(b.Certs, []byte(e.cert.Value()))
		}
		b.Changes = append(b.Changes, Signed{Body: e.body, Sig: e.sig, Cert: i})
	}
	return b
}

// decode returns the batch's entries without verifying them.
func (b *Batch) decode() ([]*Entry, error) {
	certs := make([]unique.Handle[string], len(b.Certs))
	for i, der := range b.Certs {
		certs[i] = unique.Make(string(der))
	}
	entries := make([]*Entry, len(b.Changes))
	for i, s := range b.Changes {
		if s.Cert < 0 || s.Cert >= len(certs) {
			return nil, fmt.Errorf("%w: a change has no certificate", fleet.ErrRefused)
		}
		e, err := newEntry(s.Body)
		if err != nil {
			return nil, err
		}
		e.sig, e.cert = s.Sig, certs[s.Cert]
		entries[i] = e
	}
	return entries, nil
}

// Verifier decides which changes of a batch are authentic.
type Verifier struct {
	Roots *fleet.Roots
	Now   time.Time
	// History is what is accepted from signers whose certificates have since expired or been revoked.
	History History
}

// History is a degree of trust in the changes of former operators. A key must outlive its creator's certificate, but
// whoever has stolen that certificate's key can put any date on a change. So the trust depends on who presents it.
type History int

// The degrees of trust.
const (
	NoHistory      History = iota
	KeyRevocations         // which grant nothing, and must never be lost
	AllHistory
)

func (h History) accepts(e *Entry) bool {
	revokesKey := e.Kind == Key && e.Remove
	return h == AllHistory || h == KeyRevocations && revokesKey
}

// Verify returns the authentic changes of b that are not in held, and the first reason for leaving out any other.
func (v Verifier) Verify(b *Batch, held *Set) (authentic []*Entry, refusal error) {
	entries, err := b.decode()
	if err != nil {
		return nil, err
	}
	v.Roots = v.Roots.WithJobs()
	signers := map[unique.Handle[string]]*fleet.Cert{}
	former := map[*fleet.Cert]error{}
	for _, e := range entries {
		if held.has(e) {
			continue
		}
		signer, checked := signers[e.cert]
		if !checked {
			if signer, err = v.operator(e); refusal == nil {
				refusal = err
			}
			if signers[e.cert] = signer; signer != nil {
				_, former[signer] = v.Roots.Verify(signer.DER, v.Now)
			}
		}
		if signer == nil {
			continue
		}
		if err := CheckScope(signer, e.Kind); err != nil {
			refusal = cmp.Or(refusal, err)
			continue
		}
		if former[signer] != nil && !v.History.accepts(e) {
			refusal = cmp.Or(refusal, error(FormerOperatorError{former[signer]}))
			continue
		}
		// No honest member passes on a bad signature, so the rest of the batch is not worth the time.
		if err := signer.Verify(domain, e.body, e.sig, e.At); err != nil {
			return authentic, err
		}
		if e.By != signer.Name {
			return authentic, fmt.Errorf("%w: operator %q signed a change in the name of %q", fleet.ErrRefused, signer.Name, e.By)
		}
		authentic = append(authentic, e)
	}
	return authentic, refusal
}

// operator returns the certificate of an entry's signer, verified as of the entry's date.
func (v Verifier) operator(e *Entry) (*fleet.Cert, error) {
	cert, err := v.Roots.VerifyIssued([]byte(e.cert.Value()), e.At)
	if err == nil {
		err = checkSigner(cert)
	}
	if err != nil {
		return nil, err
	}
	return cert, nil
}

// FormerOperatorError is the error for a change whose signer's certificate has expired or was revoked.
type FormerOperatorError struct{ error }

// Unwrap returns the certificate's error.
func (e FormerOperatorError) Unwrap() error { return e.error }

// ErrConflict is wrapped by the error for a submitted change that was not made in view of the current one.
var ErrConflict = errors.New("try again")

const (
	maxRecords = MaxRecords
	maxRoutes  = MaxRoutes
	// maxAhead is how far an operator's clock may be ahead of the member's.
	maxAhead = time.Minute
)

// Submit returns s with an operator's new changes, or an error unless all of them displace what s holds.
func (s *Set) Submit(entries []*Entry, now time.Time) (*Set, error) {
	for _, e := range entries {
		held := s.Current(e.Kind, e.Name)
		hasMissed := e.Basis != 0 && e.Basis != basisOf(changesOf(held))
		for _, current := range held {
			if hasMissed || !e.displaces(&current.Change) {
				return nil, fmt.Errorf("%s changed the %s %q at %s; %w", current.By, e.Kind, e.Name, current.At.Format(time.RFC3339), ErrConflict)
			}
		}
	}
	return s.addWithinLimits(entries, now)
}

// Restore returns s with the changes of a backup. They keep their versions, so whatever was changed later prevails.
func (s *Set) Restore(entries []*Entry, now time.Time) (*Set, error) {
	isKnown := func(e *Entry) bool {
		return slices.ContainsFunc(s.Current(e.Kind, e.Name), func(held *Entry) bool { return held.includes(&e.Change) })
	}
	return s.addWithinLimits(slices.DeleteFunc(slices.Clone(entries), isKnown), now)
}

func (s *Set) addWithinLimits(entries []*Entry, now time.Time) (*Set, error) {
	for _, e := range entries {
		if ahead := e.At.Sub(now); ahead > maxAhead {
			return nil, fmt.Errorf("%w: the change is dated %s ahead of this machine's clock; synchronize the clocks", fleet.ErrRefused, ahead.Round(time.Second))
		}
	}
	next := s.Add(entries)
	onlyRemoves := !slices.ContainsFunc(entries, func(e *Entry) bool { return !e.Remove })
	if next.records > maxRecords && next.records > s.records && !onlyRemoves {
		return nil, fmt.Errorf("the fleet has %d keys and routes, including removed ones; reuse the ID of a revoked key", s.records)
	}
	if next.routes > maxRoutes && next.routes > s.routes {
		return nil, fmt.Errorf("a fleet can have at most %d routes; remove one", maxRoutes)
	}
	return next, nil
}
