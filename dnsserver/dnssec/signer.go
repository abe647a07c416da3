// Package dnssec signs the answers of one zone as they are first needed: each record set once,
// however often and for whom it is given. Its keys come from files in BIND's form and say
// themselves when they are used.
package dnssec

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

const (
	// before is how far back signatures begin: resolvers whose clocks are a day late
	// believe them, too.
	before = 24 * time.Hour
	// life is from a signature's making to its end, and a signature is renewed at its first
	// use after between 3/8 and 5/8 of that, each after another time, so that they are not
	// all due at once. What is left then, a day and a half, outlives any answer in a cache and
	// covers clocks that are ahead. Who can forge answers can also repeat old ones, to the end
	// of their signatures: hence no longer.
	life = 4 * 24 * time.Hour

	// leastTTL is what signatures of routed answers say, whose TTL is at most a minute and
	// shorter in unrest: one signature serves them all, since validators take the lower of
	// the two (RFC 4035 section 5.3.3).
	leastTTL = 60
	// earlierTTL is that of an answer that is given in place of one that can't be signed now.
	earlierTTL = 5
)

// ErrBusy is the error of a reply that would have needed more new signatures than are made.
var ErrBusy = errors.New("signing rate limit exceeded")

// Signer makes and keeps signatures, bounded in memory and in work. It is safe for concurrent
// use.
type Signer struct {
	// lasting is for names that exist, whose record sets are as many as the fleet makes, and
	// passing for what any asker can think of: names that don't, and those of wildcards.
	// The latter never take room or work from the former.
	lasting, passing store
	metrics          *Metrics
	rooms            sync.Pool // of *room
}

// New returns a signer without signatures.
func New(metrics *Metrics) *Signer {
	return &Signer{
		metrics: metrics, rooms: sync.Pool{New: newRoom},
		// 1,000 names in 30 regions with three types each are 90,000 sets of about 600
		// octets. A signature takes 40 us: 20,000 at once are the half minute's failover of a
		// large fleet in under a second, and 4,000/s a sixth of a core for whoever
		// thinks of ever new clients.
		lasting: store{size: 100_000, budget: budget{burst: 20_000, rate: 4000}},
		// Resolvers keep denials, so that honest ones are few; 2,000/s are a
		// twelfth of a core in a flood of random names.
		passing: store{size: 4000, budget: budget{burst: 4000, rate: 2000}},
	}
}

// ErrClock is the error of all replies while the clock is more than a day before the time at which a key
// of the zone was made, as on machines that begin in 1970: their signatures would be refused
// everywhere, and resolvers ask another server only if they get none.
var ErrClock = errors.New("system clock is earlier than the creation time of the zone's keys")

// Reply is one reply to be signed.
type Reply struct {
	signer *Signer
	state  *state
	now    time.Time
	until  time.Time
	err    error
}

// Reply begins with a reply.
func (s *Signer) Reply(keys *Keys, now time.Time) Reply {
	at := keys.current(now)
	r := Reply{signer: s, state: at, now: now, until: at.until}
	if at.unborn {
		r.err = ErrClock
	}
	return r
}

// Done returns for how long the signatures of the reply are right, which is also until when
// a copy of it may be given without asking again; and an error if some are missing, so that the
// reply must not be given at all.
func (r *Reply) Done() (until time.Time, err error) { return r.until, r.err }

// Sign returns the records with the signatures of each set behind it. Passing says that anybody can
// have ever new ones signed: by thinking of names, or of clients for whom they are made.
func (r *Reply) Sign(records []dns.RR, passing bool) []dns.RR {
	if len(records) == 0 {
		return nil
	}
	out := make([]dns.RR, 0, len(records)+2)
	for len(records) > 0 && r.err == nil {
		first, n := records[0].Header(), 1
		for n < len(records) && records[n].Header().Rrtype == first.Rrtype && records[n].Header().Name == first.Name {
			n++
		}
		out = r.set(out, records[:n], passing)
		records = records[n:]
	}
	return out
}

// set adds one record set with its signatures to out.
func (r *Reply) set(out, set []dns.RR, passing bool) []dns.RR {
	header := set[0].Header()
	j := job{signer: r.signer, by: r.state.signers(header.Rrtype), owner: dns.CanonicalName(header.Name), set: set, now: r.now, passing: passing}
	sigs, err := j.find()
	if err != nil {
		r.signer.metrics.refused(passing)
		if sigs = j.earlier(); sigs == nil {
			r.err = err
			return out
		}
		set = sigs.respelt(header.Name)
		header, r.until = set[0].Header(), r.now
	}
	if r.until.IsZero() || sigs.due.Before(r.until) {
		r.until = sigs.due
	}
	out = append(out, set...)
	for i := range sigs.made {
		sig := sigs.made[i]
		sig.Hdr = dns.RR_Header{Name: header.Name, Rrtype: dns.TypeRRSIG, Class: dns.ClassINET, Ttl: header.Ttl}
		out = append(out, &sig)
	}
	return out
}

// signatures are those of one record set. All but renewing is set once.
type signatures struct {
	once sync.Once
	set  []dns.RR // that they are of, as it was first given
	made []dns.RRSIG
	err  error
	// begin, due and end are from when on they hold, when to renew them and when they end.
	begin, due, end time.Time
	renewing        atomic.Bool
}

// usable reports whether they outlive any cache that gets them now. They don't if they were not
// used for long, or if the clock was set.
func (s *signatures) usable(now time.Time) bool {
	const day = 24 * time.Hour // no record of the configuration has a longer TTL
	return during(now, s.begin, s.end.Add(-day))
}

// make makes them.
func (s *signatures) make(by *signers, set []dns.RR, now time.Time) {
	// Drawn each time: sets that were once renewed together don't stay so.
	due := life*3/8 + rand.N(life/4)
	s.set, s.begin, s.due, s.end = set, now.Add(-before), now.Add(due), now.Add(life)
	s.made = make([]dns.RRSIG, len(by.keys))
	signed := signable(set)
	for i, k := range by.keys {
		sig := k.signature()
		sig.Inception, sig.Expiration = uint32(s.begin.Unix()), uint32(s.end.Unix())
		sig.OrigTtl = max(leastTTL, set[0].Header().Ttl)
		if err := sig.Sign(k.signer, signed); err != nil {
			s.err = err
			return
		}
		s.made[i] = *sig
	}
}

// signable is the set in a form that the library signs rightly: it takes every owner that begins
// with an asterisk for a wildcard's, though only "*." is one.
func signable(set []dns.RR) []dns.RR {
	name := set[0].Header().Name
	if !strings.HasPrefix(name, "*") || strings.HasPrefix(name, "*.") {
		return set
	}
	return respell(set, `\042`+name[1:])
}

// respell returns the set under another spelling of its owner.
func respell(set []dns.RR, owner string) []dns.RR {
	out := make([]dns.RR, len(set))
	for i, rr := range set {
		out[i] = dns.Copy(rr)
		out[i].Header().Name = owner
	}
	return out
}

// respelt is the set that was signed, for a reply that it was not made for.
func (s *signatures) respelt(owner string) []dns.RR {
	set := respell(s.set, owner)
	for _, rr := range set {
		rr.Header().Ttl = min(rr.Header().Ttl, earlierTTL)
	}
	return set
}

// Made returns when a signature was made, by the clock of the server that made it.
func Made(sig *dns.RRSIG) time.Time { return time.Unix(int64(sig.Inception), 0).Add(before) }
