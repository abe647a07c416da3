package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// Options configures a [Proxy]. Local is required.
type Options struct {
	// Region is the local region, as reported to clients and peer regions.
	Region core.RegionID
	// Local supplies pods and other regions, and queues requests until one has room.
	Local *placement.Region
	// SpillToken returns the signed token with which a spillover request authenticates itself to the
	// region that it is sent to. The default returns the region's name, which no gateway accepts.
	SpillToken func(to core.RegionID, req core.Query) string
	// BlockedHolders returns the other regions that could serve a request, if the links to all of them are blocked, and
	// whether this region could serve it if it had a pod. It may be nil.
	BlockedHolders func(time.Time, core.Query) (blocked []core.RegionID, isHeldHere bool)
	// Observe receives passive health observations. It runs on the request path and must not
	// block. It may be nil.
	Observe func(core.Observation)
	// Check has a pod's health checked now, and returns when the pool has the result or ctx is done. It may be nil.
	Check func(ctx context.Context, pod core.PodID)
	// CheckWait returns how long to wait for Check, given the wait for a nearby pod. It may be nil.
	CheckWait func(pod core.PodID, nearby time.Duration) time.Duration
	// Load receives the endpoint-load-metrics header of Triton's responses. It must not block. If
	// it is nil, load reports are not requested.
	Load func(pod core.PodID, model core.ModelName, report string)
	// Engine returns the name of the server on a pod's OpenAI port, or "" if it is
	// not known. It must not block. It may be nil.
	Engine func(core.PodID) string
	// FinishesStreams reports whether a pod that ignores disconnects does so for streams too. It must not block. It may be nil.
	FinishesStreams func(core.PodID) bool
	// AdapterPods returns the pods that have a LoRA adapter, or nil if the region does not know it. It must not block.
	// It may be nil.
	AdapterPods func(adapter core.ModelName) []core.PodID
	// ReportsLoad reports whether a pod can send load reports for a model. It must
	// not block. If it is nil, every pod is asked.
	ReportsLoad func(core.PodID, core.ModelName) bool
	// Now is the clock for claiming pods and timing requests. The default is time.Now. Socket
	// deadlines use time.Now regardless.
	Now func() time.Time
	// Dial connects to pods and regions. The default uses [link.Dialer].
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// DialPod replaces Dial for connections to pods, for example to add TLS. It may be nil.
	DialPod func(ctx context.Context, network, addr string) (net.Conn, error)
	// Loading reports whether a model that is unknown now may be that of a pod that is still starting. Its requests
	// then get 503 instead of 404. It may be nil.
	Loading func() bool
	// Prepare edits a request just before it is sent to a pod, for example to add
	// a credential. It never sees requests to other regions. It may be nil.
	Prepare func(*http.Request)
	// Prioritize adds a request's class to its headers, for a pod that has its own queue. It may be nil.
	Prioritize func(core.PodID, core.Class, http.Header)
	// SpillTLS configures HTTPS to peer regions. Nil uses the system roots and no
	// client certificate.
	SpillTLS *tls.Config
	// RegionTimeout is the time within which pings end a silent HTTP/2 connection to a region. Zero means 12 s.
	RegionTimeout time.Duration
	// Routes holds the retry and resumption settings per model.
	Routes map[core.ModelName]Route
	// Limits bound a request. The zero value stands for DefaultLimits.
	Limits Limits
	// AskUsage asks engines for the token counts of OpenAI streams whose clients did not, and
	// removes the counts from the responses. Without it, such streams may get estimates.
	AskUsage bool
	// ExposePod adds the pod's ID to responses.
	ExposePod bool
	// Logger and Registry may be nil.
	Logger   *slog.Logger
	Registry *prometheus.Registry
}

// Route configures how a model's requests recover from a lost pod. The zero value suits a model
// whose backend is unknown.
type Route struct {
	// Profile describes the backend's stream format. Triton streams are not resumed without one.
	Profile resume.Profile
	// NoReplay disables retries of requests that may have started. NoResume disables resumption of
	// interrupted streams.
	NoReplay, NoResume bool
	// WholeCalls withholds a stream's tool calls until its response is complete, so that a lost pod never leaves
	// the client with part of one. A request's Rhumb-Tool-Calls header takes precedence.
	WholeCalls bool
}

// Limits bounds one request. Only Total limits its overall duration: a generation may run for
// hours while it makes progress.
type Limits struct {
	// FirstByte is the timeout from choosing a pod to its first response byte, or a stream's first
	// token.
	FirstByte time.Duration
	// Token is the longest wait between two reads from a pod once its output has begun.
	Token time.Duration
	// Idle is how long a gRPC stream may stay idle between requests.
	Idle time.Duration
	// ResumeWait is how long an interrupted response waits for a pod that can resume
	// it, if no region has one.
	ResumeWait time.Duration
	// PodGrace is how long a pod keeps running after it has begun to drain. Streams move to other pods shortly before
	// that time is over. Zero means that it is not known, and streams move only once the pod is lost.
	PodGrace time.Duration
	// KeepAlive is how long an accepted event stream may be silent before the client gets a keep-alive. Zero means never.
	KeepAlive time.Duration
	// Total is the maximum duration of a request. Zero means no limit.
	Total time.Duration
	// ClientStall is how long writing one KiB to the client may block. A larger
	// write, which is at most 32 KiB, gets the same time.
	ClientStall time.Duration
	// BodyStall is how long a client may take for the next KiB of its body.
	BodyStall time.Duration
	// Dial is the connect timeout. It applies again to a TLS handshake.
	Dial time.Duration
	// Body is the maximum request body size in bytes. Larger bodies get 413.
	Body int64
	// Buffer is the largest body kept in memory, in bytes; a larger one goes to a temporary file.
	// It also bounds the outstanding requests kept to resume a gRPC stream.
	Buffer int64
	// Replays is the maximum number of retries after a pod or peer region is lost with the request
	// in flight.
	Replays int
	// Misses is the maximum number of retries of a request that did not start.
	Misses int
}

// DefaultLimits returns these defaults:
//
//   - FirstByte and Token: 600 s, as is usual for LLM proxies. A long prompt behind a full queue is
//     slow, and dead pods are detected by probes rather than by these timeouts.
//   - BodyStall and ClientStall: 60 s per KiB, which stops byte-at-a-time clients but lets a
//     client pause for as long as NGINX does. Writes block, and hold up a slot, only once the socket buffers are full (10,000
//     tokens or more).
//   - Idle: 10 min. Other proxies allow 5 min, but an idle gRPC stream holds only 60 KiB.
//   - ResumeWait: 5 s, which covers a quick restart of a pod. Reloading a model takes longer than users
//     will wait.
//   - KeepAlive: 15 s, a quarter of the idle timeout of common load balancers.
//   - Dial: 2 s, since a lost SYN is retransmitted after 1 s.
//   - Body: 100 MiB, to allow for base64 images and audio.
//   - Buffer: 1 MiB, which holds a prompt of 250,000 tokens and bounds the bodies of 1,000 requests
//     to 1 GiB of memory.
//   - Replays: 1, because if two pods fail while serving one request, that request may be crashing them.
//   - Misses: 8. A refused connection costs only microseconds, so a request can try several crashed
//     pods and still spill over. If connections time out instead, 8 retries take at most 16 s.
func DefaultLimits() Limits {
	return Limits{
		FirstByte:   600 * time.Second,
		Token:       600 * time.Second,
		Idle:        10 * time.Minute,
		ResumeWait:  5 * time.Second,
		KeepAlive:   15 * time.Second,
		ClientStall: time.Minute,
		BodyStall:   time.Minute,
		Dial:        2 * time.Second,
		Body:        100 << 20,
		Buffer:      1 << 20,
		Replays:     1,
		Misses:      8,
	}
}

// Placement returns the limits on the request's attempts.
func (l Limits) Placement() placement.Limits {
	return placement.Limits{ResumeWait: l.ResumeWait, Replays: l.Replays, Misses: l.Misses}
}

// DefaultOptions returns options with the default limits.
func DefaultOptions(local *placement.Region) Options {
	return Options{Region: local.Places.Region, Local: local, Limits: DefaultLimits()}
}

func (o Options) withDefaults() Options {
	if o.Limits == (Limits{}) {
		o.Limits = DefaultLimits()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Observe == nil {
		o.Observe = func(core.Observation) {}
	}
	if o.CheckWait == nil {
		o.CheckWait = func(_ core.PodID, nearby time.Duration) time.Duration { return nearby }
	}
	if o.Check == nil {
		o.Check = func(context.Context, core.PodID) {}
	}
	if o.FinishesStreams == nil {
		o.FinishesStreams = func(core.PodID) bool { return false }
	}
	if o.Engine == nil {
		o.Engine = func(core.PodID) string { return "" }
	}
	if o.AdapterPods == nil {
		o.AdapterPods = func(core.ModelName) []core.PodID { return nil }
	}
	if o.ReportsLoad == nil {
		o.ReportsLoad = func(core.PodID, core.ModelName) bool { return true }
	}
	if o.Loading == nil {
		o.Loading = func() bool { return false }
	}
	if o.Prepare == nil {
		o.Prepare = func(*http.Request) {}
	}
	if o.SpillToken == nil {
		o.SpillToken = func(core.RegionID, core.Query) string { return string(o.Region) }
	}
	if o.Dial == nil {
		o.Dial = link.Dialer().DialContext
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o
}
