package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/simulations"
)

// request is a client request, including its retries. The structs of finished requests are reused, so
// memory grows only with requests in flight. Events left over from an earlier try or an earlier use carry
// an old generation number and are ignored.
type request struct {
	w       *World
	id      uint64 // sequence number
	load    *load
	client  *client
	host    *hostState
	model   core.ModelName
	work    work
	arrived time.Duration

	tries      int   // client retries so far
	fresh      bool  // do not reuse a connection
	fallbacks  []int // fallback regions, if the client uses them
	front      int   // region of the edge proxy in use, or -1
	region     int   // region the request is sent to
	exchange   *exchange
	relay      *relay // nil unless the request is in a rhumb connect
	generation int    // increases with every try and on reuse, invalidating pending events

	onEnd              func() // reports the end to the edge proxy; may be nil
	done, begun        bool
	firstAt            time.Duration
	travel             time.Duration // until it first reached a gateway, plus the way back
	server             int           // region whose pod serves the request
	sent               int
	forwarded, resumed bool
}

// route is a cached response of GET /v1/route.
type route struct {
	Answer
	ends time.Duration
}

// begin starts a try: it picks a region and sends the request there.
func (q *request) begin() {
	q.generation++
	if q.w.router != nil {
		q.connectEdge()
		return
	}
	if q.w.usesConnect() {
		q.beginRelay()
		return
	}
	c := &q.host.conn
	if c.region >= 0 && !q.fresh && q.w.clock.Now()-c.used < q.w.drill.Clients.SDK.Reuse {
		q.region = int(c.region)
		q.reuse()
		return
	}
	c.region = -1
	a, took, ok := q.lookup()
	if !ok {
		q.after(took, q.fail)
		return
	}
	if a.Halved && q.w.rng.IntN(2) == 0 {
		a.Regions = slices.Clone(a.Regions)
		a.Regions[0], a.Regions[1] = a.Regions[1], a.Regions[0]
	}
	q.fallbacks = a.Regions[1:]
	if !q.w.drill.Clients.SDK.Fallback {
		q.fallbacks = nil
	}
	q.region = a.Regions[0]
	q.after(took, q.connect)
}

// try identifies one client attempt of a request.
type try struct {
	*request
	number int
}

// stale reports whether the try has ended, in which case its pending events are ignored.
func (t try) stale() bool { return t.generation != t.number || t.done }

// after schedules do, unless the current try ends first.
func (q *request) after(d time.Duration, do func()) {
	now := try{q, q.generation}
	q.w.clock.After(d, func() {
		if !now.stale() {
			do()
		}
	})
}

// lookup finds a region by DNS, redirect or the route API, and returns the time that took.
func (q *request) lookup() (Answer, time.Duration, bool) {
	switch q.w.drill.Clients.SDK.By {
	case "redirect":
		return q.w.queryRedirector(q.client, q.w.nameOf(q.load.spec))
	case "route":
		now := q.w.clock.Now()
		if r := q.host.route; r != nil && now < r.ends {
			return r.Answer, 0, true
		}
		a, took, ok := q.w.queryRedirector(q.client, q.w.nameOf(q.load.spec))
		if r := q.host.route; !ok && r != nil {
			return r.Answer, took, true // fall back to the expired route
		} else if ok {
			q.host.route = &route{a, now + a.TTL}
		}
		return a, took, ok
	default:
		return q.w.resolve(q.client, q.w.nameOf(q.load.spec))
	}
}

// connect opens a connection to the region, moving to the next address on failure.
func (q *request) connect() {
	w, r := q.w, q.w.regions[q.region]
	timeout := w.drill.Clients.SDK.Connect
	if q.relay != nil {
		timeout = silenceLimit
	}
	rtt := q.rtt()
	switch {
	case w.net.Weather[q.region].Hidden:
		q.after(timeout, q.tryNextRegion)
	case r.down:
		q.after(rtt, q.tryNextRegion)
	default:
		// TCP and TLS 1.3 are a round trip each.
		took := 2*rtt + w.net.Resent(q.region, 4, true)
		if took > timeout {
			q.after(timeout, q.tryNextRegion)
			return
		}
		q.after(took, func() {
			q.host.conn = conn{region: int16(q.region), opened: w.clock.Now(), used: w.clock.Now(), model: q.model}
			r.accept(&q.host.conn)
			q.send()
		})
	}
}

// tryNextRegion connects to the next address in the DNS answer, or fails if there is none.
func (q *request) tryNextRegion() {
	if len(q.fallbacks) == 0 {
		q.lose(retry.Unsent)
		return
	}
	q.region, q.fallbacks = q.fallbacks[0], q.fallbacks[1:]
	q.connect()
}

// rtt samples the round-trip time between the client and its target region.
func (q *request) rtt() time.Duration {
	if q.front < 0 {
		return q.w.net.Client(int(q.client.cell), q.region)
	}
	return q.w.net.Client(int(q.client.cell), q.front) + q.w.net.Peer(q.front, q.region)
}

// connectEdge connects to the nearest edge proxy, reusing a recent connection.
func (q *request) connectEdge() {
	w, c := q.w, &q.host.conn
	q.front = w.nearest[q.client.cell]
	now, took := w.clock.Now(), time.Duration(0)
	if c.region < 0 || now-c.used >= w.drill.Clients.SDK.Reuse {
		took = 2 * w.net.Client(int(q.client.cell), q.front)
		c.opened = now
	}
	c.region, c.used = int16(q.front), now
	q.after(took, func() { q.routeAtEdge(nil) })
}

// edgeAttempts is the number of regions an edge proxy tries per request.
const edgeAttempts = 2

// routeAtEdge forwards the request from the edge proxy to a region not yet tried.
func (q *request) routeAtEdge(tried []int) {
	w := q.w
	to, ok := w.router.Route(q.front, q.model, tried)
	if !ok || len(tried) == edgeAttempts {
		q.after(w.net.Client(int(q.client.cell), q.front), q.fail)
		return
	}
	q.region = to
	again := func() {
		w.router.Ended(q.front, to, q.model)
		q.routeAtEdge(append(tried, to))
	}
	switch r := w.regions[to]; {
	case w.net.Weather[to].Hidden:
		q.after(dialTimeout, again)
	case r.down:
		q.after(w.net.Peer(q.front, to), again)
	default:
		q.onEnd = func() { w.router.Ended(q.front, to, q.model) }
		q.send()
	}
}

// dialTimeout is the edge proxy's timeout for connecting to a region.
const dialTimeout = 2 * time.Second

// reuse sends on a keep-alive connection. If the gateway has died or restarted, the connection
// is reset on use and the client opens a new one.
func (q *request) reuse() {
	w, r, c := q.w, q.w.regions[q.region], &q.host.conn
	if !w.net.Weather[q.region].Hidden && (r.down || r.since > c.opened) {
		q.fresh, c.region = true, -1
		q.after(q.rtt(), q.begin)
		return
	}
	c.used = w.clock.Now()
	c.model = q.model
	q.send()
}

// send sends the request and waits for its first byte.
func (q *request) send() {
	w := q.w
	w.firstByteTimeouts.Add(try{q, q.generation})
	q.after(q.rtt()/2+w.net.Resent(q.region, 1, false), q.arrive)
}

// minRTO is TCP's first retransmission timeout. It is the Linux minimum, which exceeds most
// RTTs (RFC 6298 specifies one second).
const minRTO = 200 * time.Millisecond

// retransmitIfLost reports whether the region is black-holed. If so, it retries do with
// exponential backoff, as TCP would, until the region is back or the client gives up.
func (q *request) retransmitIfLost(do func()) bool {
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
	again(minRTO)
	return true
}

// arrive delivers the request to the region's gateway.
func (q *request) arrive() {
	r := q.w.regions[q.region]
	switch {
	case q.retransmitIfLost(q.arrive):
		return
	case r.down:
		q.after(q.rtt()/2, func() { q.lose(retry.Sent) })
		return
	}
	if q.travel == 0 {
		q.travel = q.w.clock.Now() - q.arrived + q.w.net.Clients[q.client.cell][q.region]/2
	}
	q.server = q.region
	q.noteRegion(q.region)
	who := q.w.population.identity(int(q.client.cell), q.client.prefix)
	a := r.nextAgent()
	var class core.Class
	if q.w.native() { // the models of other products have no priorities
		class = q.load.class
	}
	if !a.pool.UsesSpareCapacity(class) {
		a.clients.Arrived(q.w.clock.Time(), who.Unit.Addr(), q.model, q.w.net.Shortest(int(q.client.cell), q.region))
	}
	s := a.enter(core.Query{
		Request: core.Request{
			Model: q.model, Client: who.Unit.Addr(), Replayable: true, Streams: q.work.streams,
			Residency: core.Residency(q.load.spec.Geography), Class: class,
		},
		Affinity: q.work.affinity(),
	}, q.remaining(), q, queueGrant{})
	if !s.over {
		q.exchange = s
	}
}

// onFirstByteTimeout fails a try that is still waiting for its first byte.
func onFirstByteTimeout(t try) {
	if t.stale() || t.begun {
		return
	}
	t.drop()
	t.fail()
}

// drop closes the connection and cancels the request at the agent.
func (q *request) drop() {
	q.host.conn.region = -1
	if q.exchange != nil {
		q.exchange.cancel()
		q.exchange = nil
	}
}

// first implements caller: the first byte has left the gateway.
func (q *request) first() { q.after(q.rtt()/2, q.read) }

// read records the arrival of the first byte at the client.
func (q *request) read() {
	if !q.begun && !q.retransmitIfLost(q.read) {
		q.begun, q.firstAt = true, q.w.clock.Now()
	}
}

// stallTimeout is how long a client waits for the next token of a started stream.
const stallTimeout = 30 * time.Second

// ended implements caller: the gateway has finished the response.
func (q *request) ended(how outcome) {
	if q.exchange != nil && q.exchange.agent.ended {
		how = reset
	}
	q.noteReceived()
	q.exchange = nil
	q.after(q.rtt()/2, func() {
		if q.begun && q.w.net.Weather[q.region].Hidden {
			q.after(stallTimeout, q.fail) // before the first byte, the first-byte timeout applies
		}
		q.close(how)
	})
}

// close handles the end of the response at the client.
func (q *request) close(how outcome) {
	if q.retransmitIfLost(func() { q.close(how) }) {
		return
	}
	q.closeIfDue()
	switch how {
	case served:
		q.read() // the first byte cannot arrive after the last
		q.finish(false)
	case reset:
		q.lose(retry.Sent)
	case busy:
		q.leaveRegion(retry.Answered, retry.NoRoom)
	case erred:
		q.leaveRegion(retry.Answered, retry.Erred)
	default:
		if q.begun {
			q.leaveRegion(retry.Sent, retry.Told)
		} else {
			q.fail()
		}
	}
}

// closeIfDue marks the connection as used, and closes it if the gateway has scheduled that.
func (q *request) closeIfDue() {
	c := &q.host.conn
	if c.region < 0 || int(c.region) != q.region {
		return
	}
	c.used = q.w.clock.Now()
	if c.isDue(q.w.clock.Time()) {
		c.region = -1
	}
}

// notify implements caller.
func (q *request) notify(n requestEvent) {
	switch {
	case n.sent:
		q.sent++
	case n.resumed:
		q.resumed = true
	case n.harm != nil && q.w.observer.Harmed != nil:
		n.harm.Request = q.id
		q.w.observer.Harmed(*n.harm)
	case n.provider != nil:
		q.noteProvider(n.provider)
	case n.moved:
		q.noteRegion(n.region)
		q.server, q.forwarded = n.region, n.region != q.region
	}
}

// fail ends the current try and retries with backoff, unless the response had started or no
// retries remain.
func (q *request) fail() {
	q.releaseEdge()
	q.endRelay()
	sdk := &q.w.drill.Clients.SDK
	q.host.conn.region = -1
	if q.begun || q.tries >= sdk.Retries {
		q.finish(true)
		return
	}
	q.tries++
	q.generation++ // invalidate this try's pending events
	pause := sdk.Backoff << (q.tries - 1)
	pause += time.Duration(q.w.rng.Int64N(int64(pause)/2 + 1))
	q.fresh, q.forwarded = true, false
	q.after(pause, q.begin)
}

// releaseEdge tells the edge proxy that the forwarded request has ended.
func (q *request) releaseEdge() {
	if q.onEnd != nil {
		q.onEnd()
		q.onEnd = nil
	}
}

// finish records the outcome and recycles the request.
func (q *request) finish(failed bool) {
	q.releaseEdge()
	q.endRelay()
	q.done = true
	out := simulations.Request{
		Arrived: q.arrived, Region: q.server, Failed: failed, Cut: failed && q.begun, Resumed: q.resumed,
		Forwarded: q.forwarded, Away: q.server != q.w.nearest[q.client.cell], Sent: q.sent, Model: q.model,
		Load: q.load.spec, Place: q.w.population.cells[q.client.cell].ID, Conversation: q.work.conversation,
	}
	if q.begun {
		out.First = q.firstAt - q.arrived
		if q.w.drill.Clients.TimedAtGateway {
			out.First = max(time.Microsecond, out.First-q.travel)
		}
	}
	if failed {
		out.Region = -1
	} else {
		q.load.maybeContinue(q)
	}
	if q.load.class >= core.ClassNormal {
		q.w.recorder.Request(out)
	}
	if notify := q.w.observer.Ended; notify != nil {
		notify(q.id, out)
	}
	q.w.open--
	q.w.idle = append(q.w.idle, q)
}
