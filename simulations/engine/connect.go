package engine

import (
	"errors"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// These are the settings of rhumb connect.
const (
	// silenceLimit is how long a region may be silent: a quiet period, and then a health check that times out.
	silenceLimit = place.RegionTimeout * 5 / 6
	// quietPeriod is the silence after which a region's health is checked.
	quietPeriod = place.RegionTimeout / 3
	// regionPoll is how often a request looks for a region while all are down.
	regionPoll     = 50 * time.Millisecond
	connectReplays = 2
)

// connectProxy simulates the rhumb connect of one client network, for one model. It runs the production choice of
// region, retry policy and resume limits.
type connectProxy struct {
	route    []core.RegionID // the last good route, or nil
	routeDue time.Duration   // when a request may refresh it
	down     map[core.RegionID]bool
	budgets  retry.Budgets
	futility retry.Futility
}

// relay is the state of a request in a connectProxy. A retry by the SDK starts a new one.
type relay struct {
	*connectProxy
	req     core.Query
	policy  retry.Policy
	resumes resume.Resumes
	// delivered counts the tokens that the client has from earlier regions, and received those from the current one.
	delivered, received int
}

// usesConnect reports whether clients go through rhumb connect, which needs Rhumb's directors.
func (w *World) usesConnect() bool {
	return w.native() && (w.rhumb().Connect || w.drill.Clients.SDK.By == "connect")
}

// beginRelay passes a try to the client's proxy.
func (q *request) beginRelay() {
	if q.host.proxy == nil {
		q.host.proxy = &connectProxy{down: map[core.RegionID]bool{}}
	}
	r := &relay{connectProxy: q.host.proxy, req: core.Query{Request: core.Request{Model: q.model}}}
	r.policy = retry.Policy{Search: &place.Search{Query: &r.req}, Futility: &r.futility}
	r.policy.Tries = retry.Tries{Budgets: &r.budgets, Model: q.model, Replays: connectReplays, Misses: proxy.DefaultLimits().Misses}
	r.policy.Tries.Begin(q.w.clock.Time(), &r.req.Request)
	q.relay = r
	if r.route != nil {
		q.moveOn()
		return
	}
	q.after(q.fetchRoute(), q.moveOn) // only a request without any route waits for one
}

// endRelay ends the current try at the proxy, if there is one.
func (q *request) endRelay() {
	if q.relay != nil {
		q.relay.budgets.End(q.model)
		q.relay = nil
	}
}

// fetchRoute asks the directors for the route, and returns the time until the proxy has one. The fleet's default
// route, which a proxy fetches when it starts, is taken to rank the regions as the model's does.
func (q *request) fetchRoute() time.Duration {
	w, p := q.w, q.relay.connectProxy
	a, took, ok := w.queryRedirector(q.client, w.nameOf(q.load.spec))
	p.routeDue = w.clock.Now() + took + max(a.TTL, time.Second)
	if ok {
		if p.route == nil && !slices.ContainsFunc(w.regions, func(r *region) bool { return len(r.spec.Geographies) > 0 }) {
			took = min(took, place.RouteWait)
		}
		route := make([]core.RegionID, len(a.Regions))
		for i, r := range a.Regions {
			route[i] = w.regions[r].spec.Name
		}
		w.clock.After(took, func() { p.route = route })
	}
	return took
}

// moveOn sends the request to the best region that is not down. If all are, it waits for one to return.
func (q *request) moveOn() {
	r, deadline := q.relay, q.w.clock.Now()+place.RegionTimeout
	var choose func()
	choose = func() {
		if q.w.clock.Now() >= r.routeDue {
			q.fetchRoute()
		}
		switch id, wait := place.ChooseRegion(r.route, q.isDown, &r.req); {
		case id != "":
			q.relayTo(q.w.byName[id])
		case wait && q.w.clock.Now() < deadline:
			q.after(regionPoll, choose)
		default:
			q.fail()
		}
	}
	choose()
}

// isDown reports whether the proxy has found a region down, and its health checks still fail.
func (q *request) isDown(id core.RegionID) bool {
	if !q.w.byName[id].unreachable() {
		delete(q.relay.down, id)
	}
	return q.relay.down[id]
}

func (r *region) unreachable() bool { return r.down || r.w.net.Weather[r.index].Hidden }

// relayTo starts an attempt in a region.
func (q *request) relayTo(to *region) {
	c, now := &q.host.conn, q.w.clock.Now()
	q.region, q.forwarded, q.relay.received = to.index, false, 0
	q.watchSilence(to, now)
	closed := !q.w.net.Weather[to.index].Hidden && (to.down || to.since > c.opened)
	if int(c.region) != to.index || now-c.used >= q.w.drill.Clients.SDK.Reuse || closed {
		q.connect()
		return
	}
	c.used = now
	q.send()
}

// watchSilence gives up an attempt when its region has been silent for too long. Until then it notes the tokens that
// have arrived, since those generated afterwards never will.
func (q *request) watchSilence(r *region, began time.Duration) {
	q.after(quietPeriod/2, func() {
		switch {
		case !q.w.net.Weather[r.index].Hidden:
			q.noteReceived()
		case q.w.clock.Now()-max(began, r.hiddenAt) >= silenceLimit:
			q.drop()
			q.leaveRegion(retry.Sent, retry.Lost)
			return
		}
		q.watchSilence(r, began)
	})
}

// noteReceived records how much of the current attempt's output has reached the proxy.
func (q *request) noteReceived() {
	if q.relay != nil && q.exchange != nil && !q.w.net.Weather[q.region].Hidden {
		q.relay.received = q.exchange.tokensSent()
	}
}

// tokensSent returns the number of output tokens that the exchange has streamed to its caller.
func (s *exchange) tokensSent() int {
	switch {
	case s.remote != nil:
		return s.delivered + s.remote.tokensSent()
	case s.seq != nil && s.started:
		return s.delivered + s.tokensShown()
	default:
		return s.delivered
	}
}

// remaining returns the work of the next attempt. A continuation must read the delivered tokens as part of its prompt.
func (q *request) remaining() work {
	k := q.work
	if q.relay != nil && q.relay.delivered > 0 {
		k.prompt, k.answer = k.prompt+q.relay.delivered, max(1, k.answer-q.relay.delivered)
	}
	return k
}

// lose handles a connection that has failed or broken. An SDK fails the try. A proxy first checks the region's health,
// unless it has waited for a silent region already.
func (q *request) lose(stage retry.Stage) {
	if q.relay == nil {
		q.fail()
		return
	}
	q.generation++
	q.host.conn.region = -1
	q.after(when(!q.w.net.Weather[q.region].Hidden, q.rtt()), func() { q.leaveRegion(stage, retry.Lost) })
}

// leaveRegion carries out the policy's decision about an attempt that has failed. Without a proxy, the try fails.
func (q *request) leaveRegion(stage retry.Stage, cause retry.Cause) {
	if q.relay == nil {
		q.fail()
		return
	}
	r, from := q.relay, q.w.regions[q.region]
	q.generation++
	result := retry.Result{Dest: place.Place{Region: routeEntry(from.spec.Name)}, At: retry.Region, Stage: stage, Cause: cause}
	f := retry.Facts{Rerun: rerunOf(&r.policy), Fate: retry.Alive, Whole: true, LastRegion: len(r.req.ExcludedRegions)+1 >= len(r.route)}
	if r.down[from.spec.Name] = from.unreachable(); from.unreachable() {
		f.Fate = retry.Dead
	}
	if q.begun && stage == retry.Sent {
		result.Stage = retry.Shown
	}
	switch {
	case r.policy.Next(q.w.clock.Time(), result, f).Do != retry.Deliver:
		q.moveOn()
	case q.begun && cause != retry.NoRoom:
		r.delivered += r.received
		f.Stream = retry.Interrupted
		q.resumeElsewhere(result, f)
	default:
		q.fail()
	}
}

// resumeElsewhere continues a started stream under the same conditions as an agent does.
func (q *request) resumeElsewhere(result retry.Result, f retry.Facts) {
	if !q.w.drill.World.Resume {
		q.fail()
		return
	}
	now := q.w.clock.Time()
	err := q.relay.resumes.Take(now, resume.DefaultLimits())
	early, soon := errors.AsType[*resume.EarlyError](err)
	switch {
	case soon:
		q.after(early.Until.Sub(now), func() { q.resumeElsewhere(result, f) })
	case err == nil && q.relay.policy.Next(now, result, f).Do == retry.Resume:
		q.resumed = true
		q.moveOn()
	default:
		q.fail()
	}
}

// routeEntry is a region of a proxy's route, as a [place.SpillLease]. It holds no slot.
type routeEntry core.RegionID

func (e routeEntry) Region() core.RegionID { return core.RegionID(e) }
func (routeEntry) Uploaded(time.Time)      {}

func (routeEntry) Endpoint() core.Endpoint      { return core.Endpoint{} }
func (routeEntry) Done(time.Time, core.Outcome) {}
