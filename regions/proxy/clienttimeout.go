package proxy

import (
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// timeoutHeaders are where the SDKs of OpenAI and Anthropic state their timeouts, in seconds.
var timeoutHeaders = [...]string{"X-Stainless-Read-Timeout", "X-Stainless-Timeout"}

// statedTimeout returns the timeout in a request's headers, or 0. The SDKs also send words there, such as "None".
func statedTimeout(h http.Header) time.Duration {
	for _, name := range timeoutHeaders {
		for _, value := range h[name] {
			if seconds, err := strconv.ParseFloat(value, 64); err == nil && seconds > 0 && seconds < math.MaxInt32 {
				return time.Duration(seconds * float64(time.Second))
			}
		}
	}
	return 0
}

// clientTimeout returns how long the client says that it waits, or 0.
func (x *exchange) clientTimeout() time.Duration {
	if x.req.Until.IsZero() {
		return statedTimeout(x.in.Header)
	}
	return x.req.Until.Sub(x.begun) + x.forwardedWait.age
}

// notableWait spares the requests that were not queued the lock of the queues.
const notableWait = 50 * time.Millisecond

// reportWait tells the queue how the client's wait for output has ended.
func (x *exchange) reportWait() {
	queued := time.Duration(x.account.Queue)
	if queued < notableWait {
		return
	}
	var ran time.Duration
	assembled := x.stream != nil && x.stream.object != nil // the client gets no output before the end
	switch a := x.current; {
	case assembled && x.end == core.EndServed:
		x.proxy.local.Queue.Ended(&x.req.Request, queued+a.took, a.took, false)
	case x.produced && !assembled:
		waited := time.Duration(x.account.TTFT)
		x.proxy.local.Queue.Ended(&x.req.Request, waited, max(0, waited-queued), false)
	case x.cause() != nil:
		if a != nil {
			ran = a.took
		}
		x.proxy.local.Queue.Ended(&x.req.Request, x.proxy.opts.Now().Sub(x.begun)+x.forwardedWait.age, ran, true)
	}
}
