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

// locals are what a goroutine that answers many queries has to itself.
type locals struct {
	lane int       // its number among them
	now  time.Time // of the messages that it read last; zero if nobody notes it
	// Names that it read of late, so that one that many ask for is read once. Their places hold the
	// names of most zones; of names that meet in one the last is remembered.
	seed  maphash.Seed
	names [1024]name
	// replies of one kind that are not in the counter yet: one that all cores add to costs each of
	// them the others' time.
	counter prometheus.Counter
	replies int
	cookie  []byte // of the last reply that had one
}

// name is a name that was read, in lower case.
type name struct {
	wire, text string
	zone       *zone // that was looked at
	inside     bool  // the name is in it
	own        *node // what it has there
}

func newLocals(lane int) *locals { return &locals{lane: lane, seed: maphash.MakeSeed()} }

// find finds or reads a name.
func (l *locals) find(wire []byte) *name {
	if n := l.place(wire); n.wire == string(wire) {
		return n
	}
	var buf [maxName]byte
	key := lower(buf[:], wire)
	n := l.place(key)
	if n.wire != string(key) {
		*n = name{wire: string(key), text: textOf(key)}
	}
	return n
}

func (l *locals) place(wire []byte) *name {
	return &l.names[maphash.Bytes(l.seed, wire)%uint64(len(l.names))]
}

// in says what a zone has of the name.
func (n *name) in(z *zone) (own *node, inside bool) {
	if n.zone != z {
		n.zone, n.inside, n.own = z, z.contains(n.text), z.nodes[n.text]
	}
	return n.own, n.inside
}

// count counts a reply; flush has to follow.
func (l *locals) count(c prometheus.Counter) {
	if c != l.counter {
		l.flush()
		l.counter = c
	}
	l.replies++
}

func (l *locals) flush() {
	if l.replies > 0 {
		l.counter.Add(float64(l.replies))
		l.replies = 0
	}
}

// found is what the Answerer says of a query's name.
type found struct {
	answer *Answer
	scope  uint8
	result Result
}

// lookup asks the Answerer, once for each query: it counts who asks.
func (h *handler) lookup(q *query, client Client) (*Answer, uint8, Result) {
	if q.found.result == 0 {
		q.found.answer, q.found.scope, q.found.result = h.answerer.Lookup(q.canonical, client)
		if q.found.answer != nil {
			h.metrics.decided(q.found.answer, q.edns.hasECS)
		}
	}
	return q.found.answer, q.found.scope, q.found.result
}

// copied replies by a copy of what was packed for the same answer before, or returns nil: then
// the query is one of a kind that is packed each time, or the first of its kind. It gives no
// reply that packing would not give, which [template.Set] sees to for each kind of query.
func (h *handler) copied(buf, wire []byte, q *query, source netip.Addr) []byte {
	// Types from 128 on are questions about data rather than data.
	if q.qclass != dns.ClassINET || q.qtype == dns.TypeNone || q.qtype >= dns.TypeNXNAME || q.edns.version != 0 || q.edns.others {
		return nil
	}
	z := h.zone.Load()
	if z.keys != nil { // also without DO: who asks for the keys gets those of now
		h.renew(z.keys, h.clock(q))
	}
	epoch := h.epoch.Load()
	if own, inside := q.known.in(z); !inside || own != nil && (own.closed || own.sets[q.qtype] != nil) {
		return nil
	}
	answer, scope, result := h.lookup(q, clientOf(q, source))
	if result != Found || answer == nil {
		return nil
	}
	kind := template.KindOf(q.qtype, q.edns.present, q.edns.do, q.edns.hasECS, q.edns.cookie != nil)
	t, known := answer.packed.Find(epoch, q.canonical, kind)
	if !known {
		t = answer.packed.Make(epoch, q.canonical, kind, q.question, func(sample []byte, scope uint8) []byte {
			return h.sample(sample, found{answer, scope, Found})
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
		q.sender = secrets.Check(q.edns.cookie, source, now)
		q.locals.cookie = secrets.Append(q.locals.cookie[:0], q.edns.cookie, source, now)
		ask.Cookie = q.locals.cookie
	}
	if t.Size(&ask) > q.edns.limit(h.payload) {
		return nil // it has to be cut
	}
	return t.Append(buf[:0], &ask)
}

// clock is the time, as of when the query was read if somebody noted that.
func (h *handler) clock(q *query) time.Time {
	if q.locals != nil && !q.locals.now.IsZero() {
		return q.locals.now
	}
	return h.now()
}

// renew lets the epoch rise when signatures that were packed have had their time: when the keys
// change, and each hour, since a signature may be given for a day after it is due.
func (h *handler) renew(keys *dnssec.Keys, now time.Time) {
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

// sample packs the whole reply to a query of which the Answerer has said something.
func (h *handler) sample(wire []byte, f found) []byte {
	q := query{found: f}
	if q.parse(wire) != nil {
		return nil
	}
	out := h.sign(&q, h.decide(&q, nil, netip.Addr{}))
	if out.drop != dropNot || out.rcode != dns.RcodeSuccess || (!out.until.IsZero() && !out.until.After(h.now())) {
		return nil
	}
	reply, _, err := h.pack(nil, &q, out, dns.MaxMsgSize)
	if err != nil {
		return nil
	}
	return reply
}
