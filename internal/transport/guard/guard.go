// Package guard limits the connections of a client port: their total and per-client number,
// their age, their rate of canceled requests, their unread bytes, and the process's memory. It never inspects
// request contents.
//
// Limits on frames, headers and timeouts are enforced by net/http and set in package gateway.
package guard

import (
	"cmp"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Limits bounds a port's connections. Zero disables a limit.
type Limits struct {
	// Connections is the maximum number of open connections. Those without a request have a lower one; see unusedLimit.
	Connections int
	// PerClient is the maximum per IPv4 address or IPv6 /64. A /24 or /48 would let one subscriber
	// lock out thousands of others.
	PerClient int
	// Age is the age, with 20% jitter, after which a connection is closed gracefully. Responses in
	// flight finish.
	Age time.Duration
	// Memory is the limit on the process's live memory in bytes, excluding garbage.
	Memory int64
	// Unread is the limit on the bytes of HTTP/2 request bodies that have arrived but not been read. Beyond it, each
	// connection may still have 64 KiB.
	Unread int64
	// Exempt lists networks of proxies and load balancers, which carry many clients. PerClient and
	// the limit on canceled requests do not apply to them.
	Exempt []netip.Prefix
	// ProxyProtocol lists networks of load balancers whose connections must begin with a PROXY protocol header,
	// of version 1 or 2. The address in that header is then the connection's remote address.
	ProxyProtocol []netip.Prefix
}

// DefaultLimits returns these defaults:
//
//   - 50,000 connections. An idle one holds about 20 KiB, so all of them take 1 GiB, and they use
//     a small part of a container's million file descriptors.
//   - 12,000 per client, enough for a job that fills a model's queue and 2,000 slots. It then
//     takes five addresses to use up all 50,000 connections.
//   - An age of 5 minutes: long compared to a handshake or a generation, but it keeps clients
//     from following an old DNS answer for hours.
//   - Memory from [MemoryLimit].
//   - 256 MiB of unread bodies, which only gRPC streams that wait for a pod have for long.
func DefaultLimits() Limits {
	return Limits{Connections: 50_000, PerClient: 12_000, Age: 5 * time.Minute, Memory: MemoryLimit(), Unread: 256 << 20}
}

// The default timeouts of a client port. They can be generous, because the number of unused connections is limited.
const (
	// HeaderTimeout is the time for a request's headers. A busy client may open thousands of connections, and finish all their
	// TLS handshakes before it writes on any. NGINX's minute is too short for that.
	HeaderTimeout = 5 * time.Minute
	// IdleTimeout outlasts the 600 s for which Google's load balancers keep a connection, the longest among the clouds' defaults.
	// A request fails if the gateway closes its connection just as the balancer sends it.
	IdleTimeout = 620 * time.Second
)

// minUnused is more than one client may open by default, so that one client cannot close the connections of others.
const minUnused = 16_000

// unusedLimit returns how many connections may be without a request, in a process that may open the given number of files.
// Half of the files stay free for requests, which also need a connection to a pod.
func unusedLimit(connections, files int) int {
	return max(1, min(max(minUnused, connections/3), files/2))
}

// FileLimit returns the number of files that the process may open.
func FileLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// Options configures a [Guard]. All fields are optional.
type Options struct {
	Limits Limits
	// Now is the clock. The default is time.Now.
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry
	// Lost is called for each connection that a limit closes or refuses, with the limit and its setting. It must be quick.
	Lost func(what, limit string)

	alive func() int64 // returns live bytes; replaced in tests
}

// rules is an immutable Limits prepared for lookups.
type rules struct {
	Limits
	exempt, proxies core.TrustedProxies
	unused          int // see unusedLimit
}

// Guard enforces [Limits] on a server's connections. Call [Guard.Attach], serve a listener from
// [Guard.Listen], and call [Guard.Run]. It is safe for concurrent use.
type Guard struct {
	now      func() time.Time
	alive    func() int64
	log      *slog.Logger
	metrics  *metrics
	lost     func(what, limit string)
	headTime time.Duration // the attached server's timeout for headers
	rules    atomic.Pointer[rules]
	stage    atomic.Int32 // current memory pressure
	unread   atomic.Int64 // bytes; see unread

	mu      sync.Mutex
	conns   map[*conn]struct{}      // guarded by mu, as are the following
	clients map[netip.Addr]*connSet // clients with an open connection
	all     connSet
	shares  map[core.ModelName]core.Permille      // nonzero shares passed to Leave
	uses    map[core.ModelName]map[*conn]struct{} // connections by the model of their latest request
	endBy   time.Time                             // when every connection is due; zero until LeaveAll is called
}

// connSet counts the connections of one client or of all, and lists those that are safe to
// close, oldest first.
type connSet struct {
	count  int
	silent connList // those that have sent nothing yet
	idle   connList // those between requests
}

// New returns a Guard. It starts no goroutines.
func New(o Options) *Guard {
	g := &Guard{
		now: o.Now, alive: o.alive, log: o.Logger, lost: o.Lost,
		conns: map[*conn]struct{}{}, clients: map[netip.Addr]*connSet{},
		shares: map[core.ModelName]core.Permille{}, uses: map[core.ModelName]map[*conn]struct{}{},
	}
	if g.now == nil {
		g.now = time.Now
	}
	if g.lost == nil {
		g.lost = func(string, string) {}
	}
	if g.alive == nil {
		g.alive = liveBytes
	}
	g.log = cmp.Or(g.log, slog.New(slog.DiscardHandler))
	g.log = g.log.With("component", "guard")
	g.metrics = newMetrics(o.Registry, g.Connections)
	g.SetLimits(o.Limits)
	return g
}

// SetLimits replaces the limits. Open connections stay open and keep their maximum age.
func (g *Guard) SetLimits(l Limits) {
	g.rules.Store(&rules{l, core.NewTrustedProxies(l.Exempt), core.NewTrustedProxies(l.ProxyProtocol), unusedLimit(l.Connections, FileLimit())})
}

// Connections returns the number of open connections.
func (g *Guard) Connections() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all.count
}

// LeaveOver is the period over which the gateway closes client connections when the plan moves
// those clients to another region. Spreading the closes makes clients re-resolve and reconnect
// gradually, and gives directors time to lower the share to close as the first clients move. It
// equals the time for which a director's spillover plan stays valid.
const LeaveOver = 30 * time.Second

// Leave schedules a graceful close for a share of a model's connections, each at a random time
// within over. The next response after that time carries "Connection: close" or GOAWAY;
// requests in flight finish. Lowering the share cancels closes that are not yet due.
//
// Call it each time a director sends the model's spillover plan. A connection is selected by a
// random number drawn when it was opened, so repeated calls do not compound: at a steady 100
// permille, nine in ten connections are never closed.
func (g *Guard) Leave(model core.ModelName, share core.Permille, over time.Duration) {
	now := g.now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.endBy.IsZero() || share == 0 && g.shares[model] == 0 {
		return
	}
	if g.shares[model] = share; share == 0 {
		delete(g.shares, model)
	}
	// Visit only this model's connections: Leave is called every second for each model and director.
	for c := range g.uses[model] {
		if c.schedule.Leave(now, model, share, over, rand.Int64N) {
			g.metrics.asked.Inc()
		}
	}
}

// Rehome schedules a graceful close, at a random time within over, for each of a model's
// connections whose age is in the given range. Their clients then resolve the name again and may
// reach a nearer region. The close cannot be canceled, and repeated calls do not move it.
func (g *Guard) Rehome(model core.ModelName, ages core.AgeRange, over time.Duration) {
	if ages == (core.AgeRange{}) {
		return
	}
	now := g.now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.uses[model] {
		if c.schedule.Rehome(now, ages, over, rand.Int64N) {
			g.metrics.asked.Inc()
		}
	}
}

// Models returns the models that open connections use.
func (g *Guard) Models() []core.ModelName {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Collect(maps.Keys(g.uses))
}

// LeaveAll is like [Guard.Leave] for all connections, including those that are opened later. It cannot be undone.
func (g *Guard) LeaveAll(over time.Duration) {
	now := g.now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.endBy = now.Add(over)
	for c := range g.conns {
		g.scheduleEndLocked(c, now)
	}
}

// scheduleEndLocked schedules a connection's close at a random time before endBy, or at once after that time.
func (g *Guard) scheduleEndLocked(c *conn, now time.Time) {
	c.schedule.closeBy(randomTime(now, g.endBy.Sub(now), rand.Int64N))
	g.metrics.asked.Inc()
}

// Attach installs the guard's handler and connection hooks. Call it once, before serving.
func (g *Guard) Attach(s *http.Server) {
	g.headTime = s.ReadHeaderTimeout
	s.ConnState = g.onConnState
	s.ConnContext = withConn
	s.Handler = g.handler(s.Handler)
}

// handler closes connections that are due and counts canceled requests.
func (g *Guard) handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := connFrom(r.Context())
		if c == nil {
			next.ServeHTTP(w, r)
			return
		}
		if r.ProtoMajor < 2 {
			c.stopCounting()
		} else {
			if u := c.countUnread(); r.ContentLength != 0 {
				body := u.count(r.Body)
				defer body.end()
				r.Body = body
			}
			began := g.now()
			defer func() {
				if r.Context().Err() != nil {
					g.countCancel(c, began)
				}
			}()
		}
		a := &closingWriter{ResponseWriter: w, conn: c}
		next.ServeHTTP(a, r)
		a.begin()
	})
}

// closingWriter adds "Connection: close" to a response if the connection is due. Over HTTP/2, net/http
// turns that into a GOAWAY, which lets running streams finish.
type closingWriter struct {
	http.ResponseWriter
	conn  *conn
	begun bool
}

// begin must be called before the headers are written.
func (a *closingWriter) begin() {
	if !a.begun && a.conn.isDue() {
		a.Header().Set("Connection", "close")
	}
	a.begun = true
}

// Unwrap lets http.ResponseController reach the server's writer.
func (a *closingWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// WriteHeader implements http.ResponseWriter. A 1xx status does not start the response.
func (a *closingWriter) WriteHeader(status int) {
	if status >= http.StatusOK {
		a.begin()
	}
	a.ResponseWriter.WriteHeader(status)
}

// Write writes a part of the body.
func (a *closingWriter) Write(p []byte) (int, error) {
	a.begin()
	return a.ResponseWriter.Write(p)
}

// FlushError flushes the headers and any buffered data.
func (a *closingWriter) FlushError() error {
	a.begin()
	return http.NewResponseController(a.ResponseWriter).Flush()
}
