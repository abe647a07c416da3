package gateway

import (
	"cmp"
	"log/slog"
	"math"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// HeadLimits bounds request headers, idle connections and HTTP/2 streams.
type HeadLimits struct {
	// Size is the maximum size of the request line and headers in bytes, at least 8 KiB. Larger
	// requests get 431. Over HTTP/2 the limit is 4 KiB lower, because only over HTTP/1.1 does
	// net/http accept 4 KiB more than it is configured to.
	Size int
	// Time is the timeout for reading the headers.
	Time time.Duration
	// Idle is how long a connection may wait for its next request.
	Idle time.Duration
	// Streams is the maximum number of concurrent requests on an HTTP/2 connection. gRPC clients hold further
	// calls back without an error. Zero selects the default.
	Streams int
	// Window is the HTTP/2 flow control window of a request, in bytes: the most that it can upload per round
	// trip. It must be at least 64 KiB, which clients may send before they see the setting. Zero selects the default.
	Window int
}

// DefaultHeadLimits allows 32 KiB of headers (four times what SDKs send with a large token)
// with the timeouts of package guard, and 1,000 streams that can each upload 160 MB/s at a round trip of 100 ms.
func DefaultHeadLimits() HeadLimits {
	return HeadLimits{Size: 32 << 10, Time: guard.HeaderTimeout, Idle: guard.IdleTimeout, Streams: 1000, Window: 16 << 20}
}

// headSlop is the number of header bytes that net/http accepts beyond
// MaxHeaderBytes.
const headSlop = 4 << 10

// Limits per HTTP/2 connection.
const (
	// The window of a connection is that of windowsPerConn streams, so that a few streams that wait for a pod do not
	// block the others. Package guard bounds the memory of all windows together.
	windowsPerConn = 8
	// maxFrame is the largest frame accepted. net/http keeps a buffer of that size for each connection.
	maxFrame = 64 << 10
	// pingAfter and pingWait detect a vanished client, as TCP keep-alive does for HTTP/1.1.
	pingAfter, pingWait = 15 * time.Second, time.Minute
	// writeWait is how long a write may make no progress. It is the only limit on
	// a client that keeps sending frames but never reads: incoming frames
	// postpone pings, and the resets of the client's expired streams queue behind
	// the blocked write.
	writeWait = time.Minute
)

// NewServer returns the server for a client port. It speaks HTTP/1.1 and HTTP/2, including h2c
// with prior knowledge (RFC 9113 section 3.3) but not by upgrade. It bounds headers and idle
// time. Whole requests have no timeout, because a stream may last hours; handlers set rolling
// deadlines. Server errors are caused by clients, so they are logged at debug level.
func NewServer(h http.Handler, head HeadLimits, log *slog.Logger) *http.Server {
	streams := cmp.Or(head.Streams, DefaultHeadLimits().Streams)
	window := cmp.Or(head.Window, DefaultHeadLimits().Window)
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	return &http.Server{
		Handler:   h,
		Protocols: protocols,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: streams, MaxReadFrameSize: maxFrame,
			MaxReceiveBufferPerStream: window, MaxReceiveBufferPerConnection: min(windowsPerConn*window, math.MaxInt32),
			SendPingTimeout: pingAfter, PingTimeout: pingWait, WriteByteTimeout: writeWait,
		},
		ReadHeaderTimeout: head.Time,
		IdleTimeout:       head.Idle,
		MaxHeaderBytes:    max(1, head.Size-headSlop), // 0 would select the default of 1 MiB
		// Let the handler reject "OPTIONS *".
		DisableGeneralOptionsHandler: true,
		ErrorLog:                     slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
}
