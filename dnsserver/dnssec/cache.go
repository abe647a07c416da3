package dnssec

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// cache holds signatures by record set content. It approximates LRU with two maps, young and old. A
// hit in old is copied to young, and when young reaches half of size, it replaces old.
type cache struct {
	size int

	mu         sync.RWMutex
	young, old map[string]*signatures
	budget     budget
}

// job is one record set to be signed.
type job struct {
	signer    *Signer
	by        *signers
	owner     string // in lower case
	set       []dns.RR
	now       time.Time
	transient bool
}

func (j *job) cache() *cache {
	if j.transient {
		return &j.signer.transient
	}
	return &j.signer.stable
}

// find returns the record set's signatures. On a cache miss, concurrent callers share one signing
// operation. When renewal is due, the first caller signs again while the others keep using the old
// signatures.
func (j *job) find() (*signatures, error) {
	buf := j.signer.buffers.Get().(*keyBuffer)
	defer j.signer.buffers.Put(buf)
	s, key := j.cache(), buf.cacheKey(j.by.id, j.owner, j.set)
	//  tries bounds the cache lookups. Replacing an expired entry takes two: one that removes it and
	// one that signs again. More are needed only if concurrent callers disagree about the time.
	const tries = 3
	for range tries {
		found := s.get(key, j.now)
		if found == nil {
			break
		}
		found.once.Do(func() { j.generate(found) })
		switch {
		case found.err != nil:
			return nil, found.err
		case !found.usable(j.now):
			s.forget(key, found)
			continue
		case j.now.Before(found.due) || !found.renewing.CompareAndSwap(false, true):
			return found, nil
		}
		if !s.allows(j.now) {
			found.renewing.Store(false)
			return found, nil
		}
		next := new(signatures)
		next.once.Do(func() { j.generate(next) })
		s.put(string(key), next)
		return next, next.err
	}
	return nil, ErrBusy
}

// generate signs the record set. Unless the set is transient, generate also caches it as the latest set
// for its owner and type, where fallback can find it.
func (j *job) generate(sigs *signatures) {
	sigs.generate(j.by, j.set, j.now)
	j.signer.metrics.signed(j.transient, len(j.by.keys))
	if !j.transient && sigs.err == nil {
		j.cache().put(j.latestKey(), sigs)
	}
}

// latestKey returns the cache key of the most recently signed set for this owner and type.
func (j *job) latestKey() string {
	return string(binary.BigEndian.AppendUint16([]byte("latest "+j.by.id), j.set[0].Header().Rrtype)) + j.owner
}

// fallback returns the most recently signed record set for this owner and type, to be served when the
// current set cannot be signed. It returns nil if no earlier set can take the current one's place.
func (j *job) fallback() *signatures {
	//  Transient sets have no fallback. Neither do NSEC records, because an earlier one may have been
	// made for a query of another type, and would not prove that this query's type is absent.
	if j.transient || j.set[0].Header().Rrtype == dns.TypeNSEC {
		return nil
	}
	s, key := j.cache(), j.latestKey()
	s.mu.RLock()
	defer s.mu.RUnlock()
	found := cmp.Or(s.young[key], s.old[key])
	if found == nil || !found.usable(j.now) {
		return nil
	}
	return found
}

// get returns the cached entry, inserting an empty one on a miss. It returns nil on a miss if the
// signing budget is exhausted.
func (s *cache) get(key []byte, now time.Time) *signatures {
	s.mu.RLock()
	found := s.young[string(key)]
	s.mu.RUnlock()
	if found != nil {
		return found
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	found = cmp.Or(s.young[string(key)], s.old[string(key)])
	if found == nil {
		if !s.budget.take(now) {
			return nil
		}
		found = new(signatures)
	}
	s.add(string(key), found)
	return found
}

// allows takes one token from the signing budget and reports whether it was available.
func (s *cache) allows(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.budget.take(now)
}

func (s *cache) put(key string, sigs *signatures) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(key, sigs)
}

// add inserts into the young generation. The caller must hold mu.
func (s *cache) add(key string, sigs *signatures) {
	if len(s.young) >= s.size/2 || s.young == nil {
		s.young, s.old = make(map[string]*signatures), s.young
	}
	s.young[key] = sigs
}

// forget removes unusable signatures unless another goroutine has replaced them.
func (s *cache) forget(key []byte, sigs *signatures) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range []map[string]*signatures{s.young, s.old} {
		if m[string(key)] == sigs {
			delete(m, string(key))
		}
	}
}

// keyBuffer is reusable scratch space for building cache keys.
type keyBuffer struct{ key, wire []byte }

func newKeyBuffer() any { return &keyBuffer{make([]byte, 0, 512), make([]byte, 2048)} }

// cacheKey returns a cache key that covers every input of the signature and is valid until r is
// reused. The key depends on record order, which is stable, but not on the query's letter case.
func (r *keyBuffer) cacheKey(signerID, owner string, set []dns.RR) []byte {
	header := set[0].Header()
	to := r.key[:0]
	to = append(to, signerID...)
	to = binary.BigEndian.AppendUint16(to, header.Rrtype)
	to = binary.BigEndian.AppendUint32(to, max(minOriginalTTL, header.Ttl))
	to = append(append(to, owner...), ' ')
	switch header.Rrtype {
	case dns.TypeA, dns.TypeAAAA:
		for _, rr := range set {
			if a, ok := rr.(*dns.A); ok {
				to = append(to, a.A.To4()...)
			} else {
				to = append(to, rr.(*dns.AAAA).AAAA...)
			}
		}
	case dns.TypeSOA: // the SOA's names follow the query's letter case
		soa := set[0].(*dns.SOA)
		to = append(append(to, strings.ToLower(soa.Ns+" "+soa.Mbox)...), 0)
		for _, n := range []uint32{soa.Serial, soa.Refresh, soa.Retry, soa.Expire, soa.Minttl} {
			to = binary.BigEndian.AppendUint32(to, n)
		}
	default:
		to = r.append(to, set)
	}
	r.key = to
	return to
}

// append appends each record's RDLENGTH and RDATA. It packs a whole message because dns.PackRR
// modifies the record, and these records are shared.
func (r *keyBuffer) append(to []byte, set []dns.RR) []byte {
	msg := dns.Msg{Answer: set}
	wire, err := msg.PackBuffer(r.wire)
	if err != nil {
		return append(to, fmt.Sprint(set)...) // signing it will fail, too
	}
	const header, fixed = 12, 2 + 2 + 4 // sizes of the message header and of a record's type, class and TTL
	for at := header; at < len(wire); {
		for wire[at] != 0 {
			at += int(wire[at]) + 1
		}
		data := at + 1 + fixed
		at = data + 2 + int(binary.BigEndian.Uint16(wire[data:]))
		to = append(to, wire[data:at]...)
	}
	return to
}

// budget is a token bucket that holds burst tokens and refills at rate per second.
type budget struct {
	burst, rate float64
	spent       float64
	at          time.Time
}

// take consumes a token and reports whether one was available.
func (b *budget) take(now time.Time) bool {
	if past := now.Sub(b.at); past > 0 {
		b.spent = max(0, b.spent-past.Seconds()*b.rate)
	}
	b.at = now
	if b.spent+1 > b.burst {
		return false
	}
	b.spent++
	return true
}
