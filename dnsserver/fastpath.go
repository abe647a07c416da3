package dnsserver

import (
	"hash/maphash"
	"net/netip"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/template"
)

// workerState is the state of one UDP worker. It is not shared and needs no locks.
type workerState struct {
	shard int       // worker index, passed as Client.Lane
	now   time.Time // when the current batch was read; zero if not recorded
	// names is a direct-mapped cache of decoded query names, large enough for most zones. A
	// collision replaces the older entry.
	seed  maphash.Seed
	names [1024]cachedName
	// replies is the number of replies that have not yet been added to counter. Adding them all at
	// once, instead of one by one, avoids contention between cores.
	counter prometheus.Counter
	replies int
	cookie  []byte       // reused buffer holding the latest reply cookie
	clients []netip.Addr // reused buffer for prefetching
}

// cachedName is a lower-case query name with the result of its static zone lookup.
type cachedName struct {
	wire, text string
	zone       *zone // the zone for which the fields below are valid
	inside     bool  // the name is inside zone, and no delegation or DNAME applies to it
	static     *node // the name's static records, or nil
}

func newWorkerState(shard int) *workerState {
	return &workerState{shard: shard, seed: maphash.MakeSeed()}
}

// find returns the cache entry for a wire-format name, decoding the name on a miss.
func (w *workerState) find(wire []byte) *cachedName {
	if n := w.slot(wire); n.wire == string(wire) {
		return n
	}
	var buf [maxName]byte
	key := lower(buf[:], wire)
	n := w.slot(key)
	if n.wire != string(key) {
		*n = cachedName{wire: string(key), text: textOf(key)}
	}
	return n
}

func (w *workerState) slot(wire []byte) *cachedName {
	return &w.names[maphash.Bytes(w.seed, wire)%uint64(len(w.names))]
}

// lookupStatic returns the name's static records in z and whether z answers for the name directly.
func (n *cachedName) lookupStatic(z *zone) (static *node, inside bool) {
	if n.zone != z {
		_, redirection := z.redirection(n.text)
		n.zone, n.inside, n.static = z, z.contains(n.text) && redirection == nil, z.nodes[n.text]
	}
	return n.static, n.inside
}

// count buffers an increment of c until the next flush.
func (w *workerState) count(c prometheus.Counter) {
	if c != w.counter {
		w.flush()
		w.counter = c
	}
	w.replies++
}

func (w *workerState) flush() {
	if w.replies > 0 {
		w.counter.Add(float64(w.replies))
		w.replies = 0
	}
}

// lookupResult holds the return values of Answerer.Lookup.
type lookupResult struct {
	answer *Answer
	scope  uint8
	result Result
}

// lookup returns the Answerer's result for the query. It calls the Answerer at most once per query and
// reuses the result, because the Answerer counts each call to estimate client demand.
func (h *handler) lookup(q *query, client Client) (*Answer, uint8, Result) {
	if q.found.result == 0 {
		q.found.answer, q.found.scope, q.found.result = h.answerer.Lookup(q.canonical, client)
		if q.found.answer != nil {
			h.metrics.countAnswer(q.found.answer, q.edns.hasECS)
		}
	}
	return q.found.answer, q.found.scope, q.found.result
}

// replyFastPath builds the reply from a template, without allocating once the name and template are
// cached. It returns nil if the query needs the slow path. [template.Set] verifies that each
// template reproduces the slow path's reply.
func (h *handler) replyFastPath(buf, wire []byte, q *query, source netip.Addr) []byte {
	// Types from NXNAME (128) upward use the slow path, because they include special query types
	// such as ANY and AXFR.
	if q.qclass != dns.ClassINET || q.qtype == dns.TypeNone || q.qtype >= dns.TypeNXNAME || q.edns.version != 0 || q.edns.others {
		return nil
	}
	z := h.zone.Load()
	//  Check even if the query does not ask for signatures, because replies to DNSKEY queries must
	// contain the current keys.
	if z.keys != nil {
		h.expireTemplates(z.keys, h.clock(q))
	}
	epoch := h.epoch.Load()
	if static, inside := q.cached.lookupStatic(z); !inside || static != nil && (static.staticOnly || static.sets[q.qtype] != nil) {
		return nil
	}
	answer, scope, result := h.lookup(q, clientOf(q, source))
	if result != Found || answer == nil {
		return nil
	}
	kind := template.KindOf(q.qtype, q.edns.present, q.edns.do, q.edns.hasECS, q.edns.cookie != nil)
	t, known := answer.templates.Find(epoch, q.canonical, kind)
	if !known {
		t = answer.templates.Make(epoch, q.canonical, kind, q.question, func(sample []byte, scope uint8) []byte {
			return h.packSample(sample, lookupResult{answer, scope, Found})
		})
	}
	if t == nil {
		return nil
	}
	ask := template.Query{Wire: wire, Question: q.question}
	if q.edns.hasECS {
		ask.Subnet, ask.Scope = q.edns.ecs.raw, q.edns.ecs.scope(scope)
	}
	if q.edns.cookie != nil {
		secrets, now := *h.cookies.Load(), h.clock(q)
		q.cookieState = secrets.Check(q.edns.cookie, source, now)
		q.worker.cookie = secrets.Append(q.worker.cookie[:0], q.edns.cookie, source, now)
		ask.Cookie = q.worker.cookie
	}
	if t.Size(&ask) > q.edns.limit(h.payload) {
		return nil // the slow path handles truncation
	}
	return t.Append(buf[:0], &ask)
}

// clock returns the time at which the query's batch was read, or else the current time.
func (h *handler) clock(q *query) time.Time {
	if q.worker != nil && !q.worker.now.IsZero() {
		return q.worker.now
	}
	return h.now()
}

// expireTemplates invalidates all reply templates when the signing keys change, and once an hour so
// that templates pick up renewed signatures. Once an hour is enough, because a signature remains usable
// well past its renewal time.
func (h *handler) expireTemplates(keys *dnssec.Keys, now time.Time) {
	at := h.renewal.Load()
	if left := time.Unix(at, 0).Sub(now); 0 < left && left <= time.Hour {
		return
	}
	next := now.Add(time.Hour)
	if change := keys.Changes(now); !change.IsZero() && change.Before(next) {
		next = change
	}
	if h.renewal.CompareAndSwap(at, next.Unix()) {
		h.epoch.Add(1)
	}
}

// packSample packs the untruncated reply to a template's sample query, using the lookup result f
// instead of calling the Answerer. It returns nil if the reply must not be cached.
func (h *handler) packSample(wire []byte, f lookupResult) []byte {
	q := query{found: f}
	if q.parse(wire) != nil {
		return nil
	}
	out := h.sign(&q, h.decide(&q, nil, netip.Addr{}))
	if out.drop != dropNone || out.rcode != dns.RcodeSuccess || (!out.until.IsZero() && !out.until.After(h.now())) {
		return nil
	}
	reply, _, err := h.pack(nil, &q, out, dns.MaxMsgSize)
	if err != nil {
		return nil
	}
	return reply
}
