package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// A copy is a second attempt that runs beside a silent one. It has its own goroutine and a fork of the exchange, which
// never writes to the client. Whichever of the two delivers first goes on, and the other is canceled.

var (
	errOvertaken    = errors.New("a copy of the request has delivered first")
	errNoSpareSlot  = errors.New("no slot is free for a copy of the request")
	errNotDelivered = errors.New("the copy of the request has not delivered")
)

// copyRun is a copy's state.
type copyRun struct {
	first  *attempt
	number int // 1 for the first copy during a silence
	fork   *exchange
	cancel context.CancelFunc
	why    evict.Reason
	// midStream means that the first attempt's response had begun, so that its next output makes the copy obsolete.
	// continues means that the copy asks only for the rest.
	midStream, continues bool

	winner atomic.Uint32 // an evict.Role, set once
	// wanted ends when the first attempt fails, after which the copy must not wait for a slot.
	wanted context.Context //nolint:containedctx // a copy is one request
	orphan context.CancelCauseFunc
	staked bool // the budget counts it as running
	joined bool // the copy is in the request's record
	done   chan struct{}
	res    *http.Response // valid after done; nil unless the copy delivered first
}

// copyHistory describes the copies that were sent during an attempt's silence, and have ended. It is immutable.
type copyHistory struct {
	count  int
	latest time.Time // when the last was sent
	ran    time.Duration
}

func (a *attempt) pastCopies() copyHistory {
	if past := a.copies.past.Load(); past != nil {
		return *past
	}
	return copyHistory{}
}

func (a *attempt) countCopy(sent time.Time, ran time.Duration) {
	past := a.pastCopies()
	a.copies.past.Store(&copyHistory{count: past.count + 1, latest: sent, ran: past.ran + ran})
}

// chargeCopies charges the attempt's copies to the budget, because they were not needed.
func (a *attempt) chargeCopies() {
	if past := a.copies.past.Swap(nil); past != nil {
		a.x.proxy.local.Copies.Waste(a.x.req.Model, past.ran)
	}
}

// startCopy starts a copy of the attempt, if there is a slot to take or to wait for.
func (a *attempt) startCopy(now time.Time, why evict.Reason) {
	if !a.awake.TryLock() {
		return // the attempt is not silent any more
	}
	defer a.awake.Unlock()
	x := a.x
	resumable := a.mobility() == evict.Resumable
	if a.relaying && a.mobility() < evict.Replayed { // the attempt has gone on since the decision
		return
	}
	if a.copies.latest != nil {
		a.copies.latest.join()
		if !x.policy.MayCopyAgain(a.watchdog.Silence()) {
			return
		}
	}
	c := &copyRun{
		first: a, number: a.pastCopies().count + 1, fork: x.fork(a, why), why: why,
		midStream: a.relaying, continues: a.relaying && resumable, done: make(chan struct{}),
	}
	c.fork.claimed = c.fork.claimSpareAfter(now, a.copies.latest)
	if c.fork.claimed.None() && !c.mayGetSlot(now) {
		a.demandCopy(now)
		return
	}
	err := c.forkStream(now, x.stream)
	x.copied.Store(!errors.As(err, new(*resume.EarlyError))) // any other obstacle would remain
	if err != nil {
		c.releaseClaim(now)
		if errors.Is(err, resume.ErrComplete) { // only the end marker is missing
			a.stop(errOvertaken)
		}
		return
	}
	a.copies.latest = c
	c.fork.copyOf = c
	c.fork.ctx, c.cancel = context.WithCancel(x.ctx)
	c.wanted, c.orphan = context.WithCancelCause(context.WithoutCancel(x.ctx))
	context.AfterFunc(c.fork.ctx, func() { c.orphan(errNoSpareSlot) }) // with this cause, the queue counts no client as gone
	to := "queue"
	if !c.fork.claimed.None() {
		to = c.fork.claimed.String()
		c.stake()
	}
	x.proxy.log.Info("request copied", "model", x.req.Model, "from", a.place.String(), "to", to, "why", why)
	go c.run()
}

func (c *copyRun) stake() {
	c.staked = true
	c.fork.proxy.local.Copies.Begin(c.fork.req.Model)
}

func (c *copyRun) unstake() {
	if y := c.fork; c.staked {
		c.staked = false
		y.proxy.local.Copies.End(y.proxy.opts.Now(), y.req.Model, c.res != nil)
	}
}

// releaseClaim frees a slot that the copy has claimed and not used.
func (c *copyRun) releaseClaim(now time.Time) {
	if to := c.fork.claimed; !to.None() {
		to.Done(now, core.Outcome{End: core.EndClientGone})
	}
}

// fork returns an exchange for a copy of the current attempt. It retries only what has not started.
func (x *exchange) fork(a *attempt, why evict.Reason) *exchange {
	y := &exchange{
		proxy: x.proxy, limits: x.limits, in: x.in, path: x.path, w: x.w, req: x.req, route: x.route, body: x.body,
		prompt: x.prompt, begun: x.begun, continued: x.continued, known: true, produced: x.produced, final: true,
		account: &meter.Account{Shape: x.account.Shape, Arrived: x.account.Arrived}, counting: x.counting,
	}
	y.modelSeries = x.modelSeries // x may take over the attempt, and must lower the same gauge
	y.policy = x.policy.Fork(&y.search)
	y.account.ID = x.account.ID
	y.req.State = core.State{}
	y.search = x.search.Fork(&y.req)
	if x.wantsOffer() { // a keep-alive may yet name the first attempt's weights to the caller
		y.req.Fingerprint = cmp.Or(y.req.Fingerprint, a.fingerprint())
	}
	if a.relaying && a.mobility() == evict.Resumable {
		y.needWeightsOf(a, x.stream)
	}
	y.leaveStalled(a, why)
	return y
}

// forkStream gives the copy its own state of the response s, which may be nil.
func (c *copyRun) forkStream(now time.Time, s *stream) error {
	if s == nil {
		return nil
	}
	c.fork.stream = s.fork(c.fork)
	switch {
	case c.continues:
		held, err := c.fork.stream.Continue(now)
		if err == nil && len(held) > 0 { // the response is about to end
			return errNotDelivered
		}
		return err
	case c.midStream && !c.fork.stream.restartObject():
		return errNotDelivered
	default:
		return nil
	}
}

// run sends the copy, and ends the first attempt if the copy delivers first.
func (c *copyRun) run() {
	defer c.finish()
	defer c.recoverPanic()
	y := c.fork
	y.countSpill(y.claimed)
	res, err := c.send() //nolint:bodyclose // the exchange that adopts the copy closes it, or else b.body below
	if err == nil && c.declare(evict.Second) {
		c.res = res
		c.first.stop(errOvertaken)
		return
	}
	y.policy.ClearSuspicion()
	b := y.current
	if b == nil || b.settled {
		return
	}
	if y.stream != nil && y.stream.cut != nil && b.bodyErr == nil {
		b.bodyErr = y.stream.cut
	}
	if b.body != nil {
		_ = b.body.Close()
	}
	b.settle(b.classifyEnd())
}

// recoverPanic confines a panic to the copy, as the HTTP server does for a request. The first attempt goes on.
func (c *copyRun) recoverPanic() {
	cause := recover()
	if cause == nil {
		return
	}
	y := c.fork
	y.proxy.log.Error("panic in a copy of a request", "model", y.req.Model, "panic", cause, "stack", string(debug.Stack()))
	y.policy.ClearSuspicion()
	c.releaseClaim(y.proxy.opts.Now())
	if y.current == nil {
		c.first.countCopy(y.proxy.opts.Now(), 0) // so that the next does not follow at once
		return
	}
	y.current.settle(core.EndClientGone)
}

// finish records the copy's end. Unless it has won, another may follow.
func (c *copyRun) finish() {
	defer close(c.done)
	c.unstake()
	if c.res != nil {
		return
	}
	if b := c.fork.current; b != nil {
		c.first.countCopy(b.begun, b.took)
	}
	c.first.x.copied.Store(false)
}

// needsCheck reports whether the copy's pod must pass a health check first. Whatever has paused the first attempt's pod
// may have paused that one too. It reports false if c is nil.
func (c *copyRun) needsCheck() bool {
	return c != nil && c.why == evict.ProbesFail && c.wanted.Err() == nil && c.fork.ctx.Err() == nil
}

// declare makes an attempt the winner, and reports false if the other one is.
func (c *copyRun) declare(winner evict.Role) bool {
	return c.winner.CompareAndSwap(0, uint32(winner)) || c.winner.Load() == uint32(winner)
}

// giveUp cancels the copy, and reports false if it has delivered first.
func (c *copyRun) giveUp() bool {
	if !c.declare(evict.First) {
		return false
	}
	c.cancel()
	return true
}

// send returns the copy's response once the response has output for the client.
func (c *copyRun) send() (res *http.Response, err error) {
	y := c.fork
	s := c.fork.stream
	switch {
	case s == nil:
		res, err = y.sendWithRetries(y.body)
	case c.continues:
		res = s.clientRes
		err = s.launch()
	default:
		res, err = y.sendWithRetries(s)
	}
	if err != nil {
		return nil, err
	}
	b := y.current
	if b.status >= http.StatusBadRequest || b.classifyResponse() != core.EndServed {
		return nil, errNotDelivered
	}
	if !c.midStream && (s == nil || s.cut == nil) {
		return res, nil
	}
	// A continuation may begin with output that the client has already, and depart from it.
	hasNews := func() bool { return len(s.out) > 0 || s.object != nil && b.producing.Load() }
	for b.readsEvents() && !hasNews() && s.cut == nil && s.end == nil {
		s.step()
	}
	if !b.readsEvents() || s.cut != nil || b.told != toldNothing {
		return nil, errNotDelivered
	}
	return res, nil
}

// overtaken is called with the result of each read. It cancels a copy that the read makes obsolete, and reports whether
// the copy has delivered first, in which case the read must be dropped.
func (a *attempt) overtaken(p []byte, err error) bool {
	if a.copies.latest == nil || !a.copies.latest.midStream {
		return false
	}
	delivers := len(p) > 0 && !isComment(p) || errors.Is(err, io.EOF)
	return delivers && !a.outrunCopy()
}

// outrunCopy cancels the attempt's copy, if it has one. It reports false if the copy has delivered first.
func (a *attempt) outrunCopy() bool {
	if a.copies.latest == nil {
		return true
	}
	if !a.copies.latest.giveUp() {
		return false
	}
	a.joinCopy()
	a.chargeCopies()
	return true
}

// joinCopy waits for the end of the attempt's copy, and detaches it.
func (a *attempt) joinCopy() *copyRun {
	c := a.copies.latest
	a.copies.latest = nil
	c.join()
	return c
}

// join waits for the copy's end, and adds it to the request's record once.
func (c *copyRun) join() {
	if c.joined {
		return
	}
	c.joined = true
	<-c.done
	x := c.first.x
	x.policy.Join(&c.fork.policy, c.res != nil)
	for _, try := range c.fork.account.Attempts {
		x.account.AddAttempt(try)
	}
	if c.res == nil {
		c.cancel()
	}
}

// yieldToCopy is called when an attempt with a copy has failed or been overtaken. It waits for the copy, and reports
// whether the copy has become the current attempt. In that case it ends the first attempt without blame.
func (a *attempt) yieldToCopy(failure error) (c *copyRun, adopted bool) {
	timedOut := errors.Is(failure, errStalled) || errors.Is(failure, errFirstByteTimeout)
	if timedOut {
		a.copies.latest.giveUp()
	}
	a.copies.latest.orphan(errNoSpareSlot)
	c = a.joinCopy()
	if c.res == nil {
		if a.x.cause() != nil && !a.x.isSpilledIn() { // a peer also leaves when its own copy has won
			a.chargeCopies()
		}
		return c, false
	}
	if !a.settled {
		if a.body != nil {
			_ = a.body.Close()
		}
		a.settle(core.EndClientGone)
	}
	a.x.leaveStalled(a, c.why)
	a.x.adopt(c)
	return c, true
}

// adopt makes a copy's attempt the current one.
func (x *exchange) adopt(c *copyRun) {
	y := c.fork
	b := c.fork.current
	x.proxy.evicting.Lock()
	defer x.proxy.evicting.Unlock()
	b.x = x
	x.current = b
	b.relaying = c.midStream
	x.req.Fingerprint = y.req.Fingerprint
	x.req.Affinity = y.req.Affinity
	x.continued = y.continued
	x.copied.Store(false)
	x.trackRunning(x.holder(b.place))
	if x.stream != nil {
		x.stream.takeOver(y.stream)
		if c.res.Body == y.stream {
			c.res.Body = x.stream
		}
	}
}

// leaveStalled keeps the request from ever returning to the attempt's destination.
func (x *exchange) leaveStalled(a *attempt, why evict.Reason) {
	stage := retry.Sent
	if a.x.outputSent(a) {
		stage = retry.Shown
	}
	x.policy.Ban(x.proxy.opts.Now(), retry.Result{Dest: a.place, At: a.kind, Stage: stage}, why != evict.ProbesFail)
}
