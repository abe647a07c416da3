package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/tally"
)

// requeueAfter is how long a request on a stream pauses after the queue has refused it.
const requeueAfter = time.Second

// streamLoad makes a gRPC stream that stays on its pod hold one lease for each outstanding request. The first is the
// attempt's. While a stream can still move, answer.Calls holds the slots of all its requests through that lease instead.
type streamLoad struct {
	a       *attempt
	request core.Query // for claiming a slot on the attempt's pod

	mu       sync.Mutex
	tally    *tally.Tally
	leases   map[*pool.Lease]int // the number of outstanding requests that use each; nil once the attempt has ended
	reported int                 // requests in the proxy's gauges
}

// newStreamLoad returns the load of a gRPC stream to a pod.
func newStreamLoad(a *attempt) *streamLoad {
	first := &a.x.req
	return &streamLoad{a: a, leases: map[*pool.Lease]int{a.place.Pod: 0}, reported: 1, request: core.Query{
		Request: core.Request{
			Model: first.Model, Frontend: first.Frontend,
			Key: first.Key, User: first.User, Client: first.Client, Class: first.Class,
		},
		Pods: []core.PodID{a.place.PodID()},
	}}
}

// requests wraps the request body, which a transport may open again if the pod has not accepted it. l may be nil.
func (l *streamLoad) requests(body io.ReadCloser) io.ReadCloser {
	if l == nil {
		return body
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for lease := range l.leases {
		l.leases[lease] = 0
		if lease != l.a.place.Pod {
			l.endLocked(lease, core.Outcome{End: core.EndNotStarted})
		}
	}
	ctx, stop := context.WithCancel(l.a.ctx)
	l.tally = tally.New(func(r tally.Request) (func(tally.Response), error) { return l.begin(ctx, r) })
	return stoppingBody{l.tally.Requests(body), stop}
}

// stoppingBody ends a wait for a slot when it is closed, since a transport waits for the pending read.
type stoppingBody struct {
	io.ReadCloser
	stop func()
}

func (b stoppingBody) Close() error {
	b.stop()
	return b.ReadCloser.Close()
}

// responses wraps the response body. l may be nil.
func (l *streamLoad) responses(body io.ReadCloser) io.ReadCloser {
	if l == nil {
		return body
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tally.Responses(body)
}

// movable reports whether answer.Calls holds the stream's slots.
func (l *streamLoad) movable() bool {
	s := l.a.x.stream
	return s != nil && !s.calls.Pinned()
}

// begin finds a lease for a request, and returns the function that follows its responses.
func (l *streamLoad) begin(ctx context.Context, r tally.Request) (func(tally.Response), error) {
	x := l.a.x
	if l.joinFirst() {
		return l.follow(l.a.place.Pod, l.a.begun, r), nil
	}
	if !x.tracksRequests() { // answer.Calls reports the requests that it has parsed
		x.countArrival(l.request.Model)
	}
	var lease *pool.Lease
	if !r.Urgent {
		lease = l.awaitSlot(ctx)
	}
	now := x.proxy.opts.Now()
	if lease == nil {
		lease = l.a.place.Pod.ClaimSamePod(now, l.request)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leases == nil || ctx.Err() != nil {
		lease.Done(now, core.Outcome{End: core.EndClientGone})
		return nil, io.ErrClosedPipe
	}
	l.leases[lease] = 1
	l.reportLocked(len(l.leases))
	return l.follow(lease, now, r), nil
}

// joinFirst reports whether the next request uses the attempt's own lease.
func (l *streamLoad) joinFirst() bool {
	movable := l.movable()
	l.mu.Lock()
	defer l.mu.Unlock()
	users, held := l.leases[l.a.place.Pod]
	if taken := users > 0 && !movable; !held || taken {
		return false
	}
	l.leases[l.a.place.Pod]++
	return true
}

// awaitSlot queues a request for a slot on the stream's pod. It returns nil at the queue's deadline, or if the pod is out
// of rotation. The request is then sent anyway, because a refusal would end the whole stream.
func (l *streamLoad) awaitSlot(ctx context.Context) (lease *pool.Lease) {
	p := l.a.x.proxy
	ctx, cancel := context.WithTimeout(ctx, p.local.QueueLimits().WaitLimit(l.request.Request))
	defer cancel()
	l.a.x.addToFairShare()
	defer l.a.x.removeFromFairShare() // reportLocked counts the lease
	try := func(now time.Time, _ admit.QueueState) admit.TryResult {
		var refusal pool.Refusal
		lease, refusal = p.local.Pool.Claim(now, l.request)
		if refusal == pool.Full {
			return admit.Pass
		}
		return admit.Done
	}
	for p.local.Queue.Enter(ctx, admit.NewEntry(&l.request), p.opts.Now(), try) != nil {
		if !wakeup.Sleep(ctx, requeueAfter) {
			break
		}
	}
	return lease
}

// follow returns a function that releases a request's lease at its last response.
func (l *streamLoad) follow(lease *pool.Lease, sent time.Time, request tally.Request) func(tally.Response) {
	outcome := core.Outcome{End: core.EndServed, SawBytes: true, Prompt: request.Size}
	served := func(time.Time) {}
	if l.movable() {
		served = lease.TimeRequest(l.a.x.proxy.opts.Now())
	}
	return func(r tally.Response) {
		lease.Progress().Mark() // also for a response that the client does not get
		outcome.Took = l.a.x.proxy.opts.Now().Sub(sent)
		outcome.TTFT = cmp.Or(outcome.TTFT, outcome.Took)
		outcome.Answer += r.Size
		if r.Failed {
			outcome.End = core.EndFailed
		}
		if r.Last && outcome.End == core.EndServed {
			served(sent.Add(outcome.Took))
		}
		if r.Last {
			l.leave(lease, outcome)
		} else {
			outcome.Parts = true
		}
	}
}

// leave ends one request's use of a lease.
func (l *streamLoad) leave(lease *pool.Lease, outcome core.Outcome) {
	movable := l.movable()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leases[lease] == 0 {
		return
	}
	l.leases[lease]--
	if l.leases[lease] == 0 && !movable {
		l.endLocked(lease, outcome)
	}
}

func (l *streamLoad) endLocked(lease *pool.Lease, outcome core.Outcome) {
	delete(l.leases, lease)
	l.reportLocked(len(l.leases))
	place.Place{Pod: lease}.Done(l.a.x.proxy.opts.Now(), outcome)
}

// reportLocked updates the proxy's counts after the number of leases has changed to n.
func (l *streamLoad) reportLocked(n int) {
	x := l.a.x
	change := n - l.reported
	switch {
	case n == 0:
		x.proxy.idleStreams.add(l.request.Model, 1)
	case l.reported == 0:
		x.proxy.idleStreams.add(l.request.Model, -1)
	}
	l.reported = n
	x.changeFairShare(change)
	x.series().inFlight.Add(float64(change))
	if x.isSpilledIn() {
		x.proxy.local.Places.SpilledIn.Count(x.proxy.opts.Now(), &x.req.Request, change)
	}
}

// close releases the remaining leases of an attempt that has ended, and reports whether there were none. Only one gets
// the outcome, so that a broken stream is one failure of its pod.
func (l *streamLoad) close(outcome core.Outcome) (wasIdle bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wasIdle = len(l.leases) == 0
	if _, held := l.leases[l.a.place.Pod]; held {
		l.endLocked(l.a.place.Pod, outcome)
		outcome.End = core.EndClientGone
	}
	for lease := range l.leases {
		l.endLocked(lease, core.Outcome{End: outcome.End, SawBytes: outcome.SawBytes}) // the times are the stream's
		outcome.End = core.EndClientGone
	}
	l.leases = nil
	l.a.x.proxy.idleStreams.add(l.request.Model, -1)
	return wasIdle
}

// releaseStream frees the slots of a gRPC stream to a pod.
func (a *attempt) releaseStream(outcome core.Outcome) {
	wasIdle := a.grpc.load.close(outcome)
	a.x.account.IdledOut = wasIdle && errors.Is(a.bodyErr, errStalled)
}
