package proxy

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// answerBody reads the upstream response and records the error that ends it. Limits.FirstByte
// bounds the wait for the first token, and Limits.Token bounds each later read.
type answerBody struct{ a *attempt }

// Read reads from the pod.
func (b answerBody) Read(p []byte) (int, error) {
	b.await()
	b.a.awake.Unlock()
	n, err := b.a.body.Read(p)
	b.a.awake.Lock()
	if b.a.overtaken(p[:n], err) {
		n = 0
		err = errOvertaken
	}
	return n, b.received(p[:n], err)
}

// await starts the timeout for a read.
func (b answerBody) await() {
	switch {
	case b.a.lastRead == onlyComments: // the wait goes on
	case b.a.awaitsToken():
		b.a.watchdog.Wait(time.Until(b.a.tokenDue), errFirstByteTimeout)
	case b.a.x.awaitsPod():
		b.a.watchdog.Wait(b.a.x.limits.Token, errStalled)
	}
}

// received records the result of a read, and returns the error to report.
func (b answerBody) received(p []byte, err error) error {
	b.a.read += len(p)
	// A keep-alive shows that the server runs, not that its engine does.
	if b.a.streamed && !b.a.x.duplex() && b.a.lastRead != midLine && isComment(p) {
		b.a.lastRead = onlyComments
		b.a.hearComment(p)
	} else {
		b.a.watchdog.Pause()
		if len(p) > 0 && b.a.status < http.StatusBadRequest && !b.a.awaitsToken() && !b.a.x.req.NoSlot {
			b.a.place.Pod.Progress().Mark()
		}
		b.a.lastRead = b.a.lastRead.after(p)
	}
	if b.a.status >= http.StatusBadRequest {
		b.a.keepError(p)
	}
	b.a.scanErrors(p)
	b.a.meterBody(p)
	err = b.a.withCause(err)
	if err != nil && b.a.bodyErr == nil {
		b.a.bodyErr = err
	}
	if err != nil && b.a.x.req.Frontend == core.GRPC && b.a.x.stream == nil {
		err = b.a.callEnded(err)
	}
	return err
}

// Close closes the upstream response body.
func (b answerBody) Close() error { return b.a.body.Close() }
