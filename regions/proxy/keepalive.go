package proxy

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
)

// A pod may close a keep-alive connection just as a request is written to it, which looks the same
// as a pod that read the request and failed. A request that is safe to run twice is resent on a new
// connection. Any other request avoids connections that the pod may be about to close.

// usesKeepAlive reports whether the attempt uses HTTP/1.1.
func (a *podAttempt) usesKeepAlive() bool {
	return a.x.req.Frontend != core.GRPC
}

// needsNewConn reports whether the attempt must not reuse a connection. OpenAI-compatible servers
// may close even a recently used one without warning, right after a stream or an error.
func (a *podAttempt) needsNewConn() bool {
	afterLoss := a.x.policy.Tries.Replayed() || a.x.policy.IsCrashSuspect()
	unique := a.usesKeepAlive() && !a.terms.repeatable && a.x.req.Frontend == core.OpenAI
	return afterLoss || unique
}

// maxIdle returns the longest that the attempt's connection may have been idle, or 0 for no limit.
func (a *podAttempt) maxIdle() time.Duration {
	if a.terms.repeatable {
		return 0
	}
	return http1.SafeIdle
}

// lostKeptConn reports whether a failed round trip should be retried on a new connection to the
// same pod. Such a retry counts against neither the pod nor the retry budgets.
func (a *podAttempt) lostKeptConn() bool {
	if a.x.cause() != nil || a.cancelCause() != nil || !a.usesKeepAlive() || a.wire.connection != keptConn || a.first.Load() != 0 {
		return false
	}
	harmless := a.terms.repeatable || a.x.in.Method == http.MethodGet
	closedAtOnce := harmless && a.x.proxy.opts.Now().Sub(a.begun) < quickClose
	return a.nothingWritten() || closedAtOnce
}
