package proxy

import (
	"net/http"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/cachedtokens"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
	"github.com/rhumb-lb/rhumb/regions/tenants/outage"
)

// terms says whether, and where, an attempt's request could be sent again. They never change.
type terms struct {
	whole      bool         // the body was complete when the attempt began
	size       int          // of the body, in bytes
	repeatable bool         // the request may be resent even if it has started to run
	replayable bool         // like repeatable, but the request may have no retry left
	bound      bool         // the request must stay on this pod, or takes no slot on it
	allowed    []core.PodID // the pods that may serve the request; nil for all
}

func (x *exchange) termsFor(body answer.Payload) terms {
	t := terms{
		whole:   body.Whole(),
		size:    max(x.prompt, int(body.Length())),
		bound:   x.req.NoSlot || pool.Pinned(x.req),
		allowed: x.req.Pods,
	}
	t.replayable = x.req.Replayable && !x.route.NoReplay && x.policy.Tries.Replays > 0 && t.whole
	t.repeatable = t.replayable && x.policy.Tries.Repeatable()
	return t
}

// wireState is what the transport has reported about an attempt's connection.
type wireState struct {
	connection connection
	conn       *link.Conn                  // nil before connecting, and with TLS
	wrote      int64                       // bytes written to conn before this request
	resent     bool                        // the request was also written to an earlier connection
	delivered  atomic.Bool                 // the whole request was written
	peerLink   atomic.Pointer[outage.Link] // nil unless the connection leads to a peer, and has pings
}

func (w *wireState) forgetConn() {
	w.connection = noConn
	w.conn = nil
}

// grpcState is the part of an attempt that only gRPC uses.
type grpcState struct {
	load         *streamLoad    // nil unless the request is a stream to a pod
	clientRes    *http.Response // the client's copy of the response
	errorScanner answer.Told    // finds errors in a stream that is relayed unparsed
	halfClosed   bool           // the slot is released, and the pod is left to end the stream
}

// metering counts an attempt's tokens; see usage.go.
type metering struct {
	asksUsage  bool               // the request asks for token counts that the client did not
	tokens     meter.Meter        // counts the tokens of a response that is not streamed
	opaque     meter.Opaque       // measures a response whose format is unknown
	message    []byte             // a response with tensors, kept to count its tokens
	quote      cachedtokens.Quote // see usage_cached.go
	own        cachedtokens.Quote // the most that is billed as cached if tenants may share the cache
	isFiltered bool               // a peer has sent ownCacheHeader
}

// copyState tracks an attempt's copies; see copy.go.
type copyState struct {
	latest   *copyRun                    // may have ended
	past     atomic.Pointer[copyHistory] // nil if no copy was sent during this silence
	demanded bool                        // the region that the request came from was asked for a copy; guarded by Proxy.evicting
}

// connection says what connection an attempt has obtained.
type connection uint8

const (
	noConn connection = iota
	newConn
	keptConn // the connection had served an earlier request
)

// reading says which part of the response an attempt waits for or reads.
type reading uint32

const (
	readingHead   reading = iota
	readingBody           // the headers have arrived
	readingEvents         // the body is read as a stream
)

// answered reports whether the response headers have arrived.
func (a *attempt) answered() bool { return a.reading.Load() != readingHead }

// readsEvents reports whether the response is being read as a stream.
func (a *attempt) readsEvents() bool { return a.reading.Load() == readingEvents }

// told is the gravest error that a destination has reported within its response.
type told uint8

const (
	toldNothing told = iota
	toldError        // one that the request may have caused
	toldSick         // one that suggests a failure of the engine
)

func (a *attempt) note(t told) { a.told = max(a.told, t) }

// lastRead says how the latest read of a response ended.
type lastRead uint8

const (
	endedLine lastRead = iota
	midLine            // inside an event's line, so that a colon does not begin a comment
	onlyComments
)

// after returns the state after a read that had more than comments.
func (r lastRead) after(p []byte) lastRead {
	switch {
	case len(p) == 0 && r == midLine:
		return midLine
	case len(p) == 0, p[len(p)-1] == '\n', p[len(p)-1] == '\r':
		return endedLine
	default:
		return midLine
	}
}

// departure says why an attempt is to leave its destination.
type departure uint32

const (
	staying      departure = iota
	moving                 // the pod is about to be stopped, so the stream is to interrupt itself
	copyDemanded           // the peer has asked for a copy; see peercopy.go
	abandoned              // the attempt was canceled because its destination has stalled
)

// atomicEnum holds an enumeration that several goroutines use.
type atomicEnum[T ~uint32] struct{ value atomic.Uint32 }

func (e *atomicEnum[T]) Load() T   { return T(e.value.Load()) }
func (e *atomicEnum[T]) Store(v T) { e.value.Store(uint32(v)) }

func (e *atomicEnum[T]) CompareAndSwap(old, v T) bool {
	return e.value.CompareAndSwap(uint32(old), uint32(v))
}
