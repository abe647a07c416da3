package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
)

// request is one client's, from its first try to its last. Afterwards its memory is the
// next one's, so that a world holds no more of them than are under way; what was still
// planned of it knows so by its number of tries.
type request struct {
	w       *World
	id      uint64 // counts them
	load    *load
	client  *client
	kept    *kept
	model   regions.ModelName
	work    work
	arrived time.Duration

	tries  int   // further ones, by the client's own word
	fresh  bool  // a kept connection has failed it: it makes one
	rest   []int // regions to try next, if the client does
	front  int   // the front end between, -1 for none
	region int   // that is asked
	stay   *stay
	asked  int // counts tries, and is never set back, so that what an earlier one planned does nothing

	over             func() // ends what the front end counts; nil for nothing
	done, begun      bool
	firstAt          time.Duration
	server           int // the region whose pods answer
	sent             int
	forwarded, again bool
}

// route is what GET /v1/route has said.
type route struct {
	Answer
	ends time.Duration
}

// begin finds a region and asks it.
func (q *request) begin() {
	q.asked++
	if q.w.router != nil {
		q.enter()
		return
	}
	c := &q.kept.conn
	if c.region >= 0 && !q.fresh && q.w.clock.Now()-c.used < q.w.drill.Clients.SDK.Reuse {
		q.region = int(c.region)
		q.reuse()
		return
	}
	c.region = -1
	a, took, ok := q.find()
	if !ok {
		q.after(took, q.fail)
		return
	}
	if a.Halved && q.w.rng.IntN(2) == 0 {
		a.Regions = slices.Clone(a.Regions)
		a.Regions[0], a.Regions[1] = a.Regions[1], a.Regions[0]
	}
	q.rest = a.Regions[1:]
	if !q.w.drill.Clients.SDK.Fallback {
		q.rest = nil
	}
	q.region = a.Regions[0]
	q.after(took, q.connect)
}

// try is one of a request's tries.
type try struct {
	*request
	number int
}

// void reports that the try has ended, and with it what was planned of it.
func (t try) void() bool { return t.asked != t.number || t.done }

// after plans something that is void once the try has ended.
func (q *request) after(d time.Duration, do func()) {
	now := try{q, q.asked}
	q.w.clock.After(d, func() {
		if !now.void() {
			do()
		}
	})
}

// find asks who directs where to go.
func (q *request) find() (Answer, time.Duration, bool) {
	switch q.w.drill.Clients.SDK.By {
	case "redirect":
		return q.w.refer(q.client, q.model)
	case "route":
		now := q.w.clock.Now()
		if r := q.kept.route; r != nil && now < r.ends {
			return r.Answer, 0, true
		}
		a, took, ok := q.w.refer(q.client, q.model)
		if r := q.kept.route; !ok && r != nil {
			return r.Answer, took, true // what it was told before is better than nothing
		} else if ok {
			q.kept.route = &route{a, now + a.TTL}
		}
		return a, took, ok
	default:
		return q.w.resolve(q.client, q.model)
	}
}

// connect makes a connection to the region, or finds that it can't.
func (q *request) connect() {
	w, r := q.w, q.w.regions[q.region]
	sdk := &w.drill.Clients.SDK
	rtt := q.trip()
	switch {
	case w.net.Weather[q.region].Hidden:
		q.after(sdk.Connect, q.elsewhere)
	case r.down:
		q.after(rtt, q.elsewhere)
	default:
		// TCP and TLS 1.3 are a round trip each.
		took := 2*rtt + w.net.Resent(q.region, 4, true)
		if took > sdk.Connect {
			q.after(sdk.Connect, q.elsewhere)
			return
		}
		q.after(took, func() {
			q.kept.conn = conn{region: int16(q.region), opened: w.clock.Now(), used: w.clock.Now()}
			q.send()
		})
	}
}

// elsewhere tries the next address of the answer.
func (q *request) elsewhere() {
	if len(q.rest) == 0 {
		q.fail()
		return
	}
	q.region, q.rest = q.rest[0], q.rest[1:]
	q.connect()
}

// trip is one round trip between the client and the region that it asks.
func (q *request) trip() time.Duration {
	if q.front < 0 {
		return q.w.net.Client(int(q.client.cell), q.region)
	}
	return q.w.net.Client(int(q.client.cell), q.front) + q.w.net.Peer(q.front, q.region)
}

// enter comes to the nearest front end, to which there is a connection while it is used.
func (q *request) enter() {
	w, c := q.w, &q.kept.conn
	q.front = w.nearest[q.client.cell]
	now, took := w.clock.Now(), time.Duration(0)
	if c.region < 0 || now-c.used >= w.drill.Clients.SDK.Reuse {
		took = 2 * w.net.Client(int(q.client.cell), q.front)
		c.opened = now
	}
	c.region, c.used = int16(q.front), now
	q.after(took, func() { q.pass(nil) })
}

// passes is how many regions a front end tries for one request.
const passes = 2

// pass is a request at its front end, which sends it on.
func (q *request) pass(tried []int) {
	w := q.w
	to, ok := w.router.Route(q.front, q.model, tried)
	if !ok || len(tried) == passes {
		q.after(w.net.Client(int(q.client.cell), q.front), q.fail)
		return
	}
	q.region = to
	again := func() {
		w.router.Ended(q.front, to, q.model)
		q.pass(append(tried, to))
	}
	switch r := w.regions[to]; {
	case w.net.Weather[to].Hidden:
		q.after(dialTimeout, again)
	case r.down:
		q.after(w.net.Peer(q.front, to), again)
	default:
		q.over = func() { w.router.Ended(q.front, to, q.model) }
		q.send()
	}
}

// dialTimeout is how long a front end waits for a connection to a region.
const dialTimeout = 2 * time.Second

// reuse goes on with a connection that is there. One whose other end is gone is reset as
// soon as it is used, and the client makes another.
func (q *request) reuse() {
	w, r, c := q.w, q.w.regions[q.region], &q.kept.conn
	if !w.net.Weather[q.region].Hidden && (r.down || r.since > c.opened) {
		q.fresh, c.region = true, -1
		q.after(q.trip(), q.begin)
		return
	}
	c.used = w.clock.Now()
	q.send()
}

// send sends the request and waits for its first byte.
func (q *request) send() {
	w := q.w
	w.patience.Add(try{q, q.asked})
	q.after(q.trip()/2+w.net.Resent(q.region, 1, false), q.arrive)
}

// repeated is after how long TCP first sends again what nobody acknowledges: the least in
// Linux, which most round trips are below (RFC 6298 has a second).
const repeated = 200 * time.Millisecond

// vanished reports that packets to and from the region vanish, and has done later what came
// over a connection just now: TCP sends it again, after a pause that doubles, until the
// region is back or the client has given up.
func (q *request) vanished(do func()) bool {
	if !q.w.net.Weather[q.region].Hidden {
		return false
	}
	var again func(pause time.Duration)
	again = func(pause time.Duration) {
		q.after(pause, func() {
			if q.w.net.Weather[q.region].Hidden {
				again(2 * pause)
			} else {
				do()
			}
		})
	}
	again(repeated)
	return true
}

// arrive is the request at the region's door.
func (q *request) arrive() {
	r := q.w.regions[q.region]
	switch {
	case q.vanished(q.arrive):
		return
	case r.down:
		q.after(q.trip()/2, q.fail)
		return
	}
	q.server = q.region
	who := q.w.people.who(int(q.client.cell), q.client.unit)
	a := r.agent()
	a.clients.Arrived(q.w.clock.Time(), who.Unit.Addr(), q.model, q.w.net.Shortest(int(q.client.cell), q.region))
	s := a.enter(regions.Request{
		Model: q.model, Client: who.Unit.Addr(), Replayable: true, Streams: q.work.streams, Affinity: q.work.affinity(),
	}, q.work, q)
	if !s.over {
		q.stay = s
	}
}

// late is a first byte that did not come in time.
func late(t try) {
	if t.void() || t.begun {
		return
	}
	t.drop()
	t.fail()
}

// drop takes back what is under way.
func (q *request) drop() {
	q.kept.conn.region = -1
	if q.stay != nil {
		q.stay.leave()
		q.stay = nil
	}
}

// first implements guest: the first byte of the answer leaves the region.
func (q *request) first() { q.after(q.trip()/2, q.read) }

// read is the first byte at the client.
func (q *request) read() {
	if !q.begun && !q.vanished(q.read) {
		q.begun, q.firstAt = true, q.w.clock.Now()
	}
}

// stall is how long a client waits for the next token of a stream that has begun.
const stall = 30 * time.Second

// ended implements guest: the answer is whole, or will not be.
func (q *request) ended(how end) {
	q.stay = nil
	q.after(q.trip()/2, func() {
		if q.begun && q.w.net.Weather[q.region].Hidden {
			q.after(stall, q.fail) // one that has not begun waits for its first byte as long as it does
		}
		q.close(how)
	})
}

// close is the end of the answer at the client.
func (q *request) close(how end) {
	if q.vanished(func() { q.close(how) }) {
		return
	}
	q.asks()
	if how != served {
		q.fail()
		return
	}
	q.read() // nothing overtakes what came first
	q.finish(false)
}

// asks ends a connection that its gateway asks to go.
func (q *request) asks() {
	c := &q.kept.conn
	if c.region < 0 || int(c.region) != q.region {
		return
	}
	c.used = q.w.clock.Now()
	if q.w.regions[q.region].leaves(q.model, q.client, c.used) {
		c.region = -1
	}
}

// told implements guest.
func (q *request) told(n news) {
	switch {
	case n.sent:
		q.sent++
	case n.resumed:
		q.again = true
	case n.moved:
		q.server, q.forwarded = n.region, n.region != q.region
	}
}

// fail ends a try. What has begun to be answered is not asked again.
func (q *request) fail() {
	q.settle()
	sdk := &q.w.drill.Clients.SDK
	q.kept.conn.region = -1
	if q.begun || q.tries >= sdk.Retries {
		q.finish(true)
		return
	}
	q.tries++
	q.asked++ // whatever is planned of this try
	pause := sdk.Backoff << (q.tries - 1)
	pause += time.Duration(q.w.rng.Int64N(int64(pause)/2 + 1))
	q.fresh, q.forwarded = true, false
	q.after(pause, q.begin)
}

// settle tells the front end that what it has sent on has ended.
func (q *request) settle() {
	if q.over != nil {
		q.over()
		q.over = nil
	}
}

// finish records how it went.
func (q *request) finish(failed bool) {
	q.settle()
	q.done = true
	out := simulations.Request{
		Arrived: q.arrived, Region: q.server, Failed: failed, Cut: failed && q.begun, Resumed: q.again,
		Forwarded: q.forwarded, Away: q.server != q.w.nearest[q.client.cell], Sent: q.sent,
	}
	if q.begun {
		out.First = q.firstAt - q.arrived
	}
	if failed {
		out.Region = -1
	} else {
		q.load.answered(q)
	}
	q.w.recorder.Request(out)
	if told := q.w.watch.Ended; told != nil {
		told(q.id, out)
	}
	q.w.open--
	q.w.idle = append(q.w.idle, q)
}
