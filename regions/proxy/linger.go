package proxy

import (
	"context"
	"io"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// Some engines keep working on a request after a disconnect. The end of the response is then the only sign that the slot
// is free.

// startsWork reports whether such an engine would go on with the request.
func (a *podAttempt) startsWork() bool {
	x := a.x
	return x.req.Frontend == core.OpenAI && !x.req.NoSlot && x.in.Method == http.MethodPost
}

// roundTripDetached sends a request whose context does not end with the client's.
// The call and reads of the body return when the client's context ends, while a
// goroutine reads the response to its end and then closes a.finished.
func (a *podAttempt) roundTripDetached(to link.Target, req *http.Request) (*http.Response, error) {
	type result struct {
		res *http.Response
		err error
	}
	client := a.x.ctx
	head := make(chan result, 1)
	finished := make(chan struct{})
	a.finished = finished
	go func() {
		defer close(finished)
		res, err := a.transmit(to, req)
		if err != nil {
			head <- result{nil, err}
			return
		}
		defer func() { _ = res.Body.Close() }()
		r, w := io.Pipe()
		defer context.AfterFunc(client, func() { w.CloseWithError(context.Cause(client)) })()
		defer context.AfterFunc(a.ctx, func() { w.CloseWithError(a.cancelCause()) })()
		piped := *res
		piped.Body = r
		piped.Trailer = nil // do not share the trailers, which the transport writes on this goroutine
		head <- result{&piped, nil}
		_, err = io.CopyBuffer(w, res.Body, make([]byte, 4<<10))
		w.CloseWithError(err)
		_, _ = io.Copy(io.Discard, res.Body)
	}()
	select {
	case got := <-head:
		return got.res, got.err
	case <-client.Done():
	}
	if !a.wire.delivered.Load() { // the request was not fully sent, so the pod cannot have started it
		a.stop(context.Cause(client))
		<-finished
	}
	return nil, context.Cause(client)
}

// linger releases a request whose client has disconnected, once the pod has finished it. It gives up if
// Limits.FirstByte (the time allowed for a whole unstreamed response) passes, the pod leaves
// rotation, or the proxy shuts down.
func (a *podAttempt) linger(outcome core.Outcome) {
	defer a.release(outcome)
	a.lingering.Store(true)
	a.watchdog.Wait(a.x.limits.FirstByte, errFirstByteTimeout)
	defer context.AfterFunc(a.x.proxy.dismissed, func() { a.stop(errShuttingDown) })()
	<-a.finished
}
