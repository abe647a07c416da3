// Package redirect sends HTTP requests on to the region that should serve them:
// it answers with 307 and the region's address, so that the client repeats the
// same request, method and body, there. A Bearer key, which most clients would
// drop, travels in an encrypted ticket; it is never checked, stored or logged here.
// The body is inspected only if nothing else names the model.
// Programs that choose for themselves ask /v1/route for all regions in order.
//
// 307 and no other: 301 and 302 turn a POST into a GET in many clients, and 301
// and 308 may be kept for ever, while the answer is true for seconds.
package redirect

import (
	"encoding/json"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/rpc"
	"github.com/rhumb-lb/rhumb/regions/shape"
)

// Decider says which region a request goes to. It is asked by many goroutines
// at once.
type Decider interface {
	// Decide ranks the regions for a client, whose address is invalid if it is not
	// known. Label is that of the host in the zone that was asked, "@" of the zone itself, and empty of another.
	// Where the request named no model, it is [regions.Apex], and any region that is fit for
	// the zone's mix will do.
	// A decision has at least one candidate. The error is, or wraps, one of
	// [ErrUnknownModel], [ErrBarred] and [ErrNotReady].
	Decide(label string, model regions.ModelName, client netip.Addr) (director.Decision, error)
}

// The reasons for not choosing a region.
var (
	// ErrUnknownModel says that no region has ever had the model.
	ErrUnknownModel = errors.New("no region has the model")
	// ErrBarred says that operators drain or policy bars every region that could
	// serve.
	ErrBarred = errors.New("every region is drained or barred")
	// ErrNotReady says that nothing is known of the regions yet.
	ErrNotReady = errors.New("no region status received yet")
)

// Location is the form of the address that a client is sent to.
type Location string

const (
	// ByName is "<region>.route.<zone>". Go's HTTP client keeps Authorization on
	// the way from a name to one below it; curl, httpx and requests drop it.
	ByName Location = "name"
	// ByEndpoint is the region's endpoint as its agent publishes it. Every
	// client drops credentials on the way, unless it is the same host.
	ByEndpoint Location = "endpoint"
)

// Options of a [Handler]. Start from [DefaultOptions].
type Options struct {
	Zone     string // without a dot at its end
	Location Location
	// Scheme and Port are where gateways listen, for [ByName]. Port 0 is the
	// scheme's own.
	Scheme string
	Port   uint16
	// TrustedProxies are the peers whose X-Forwarded-For is believed.
	TrustedProxies []netip.Prefix
	// Token lets those who send it as "Authorization: Bearer TOKEN" ask /v1/route
	// for other clients than themselves; empty lets nobody.
	Token   string
	Decider Decider
	// Labels finds the model that is served under a label of the zone. Without
	// it the host names no model.
	Labels func(label string) (regions.ModelName, bool)
	// Snapshot returns the agents' statuses, which advertise ticket keys and extra
	// paths. It must be cheap. If it is nil, there are neither.
	Snapshot func() regions.Snapshot
	// DisableTickets leaves tickets out of all redirects.
	DisableTickets bool
	// Now is the clock of tickets; nil uses the system's.
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry // nil counts nothing that can be read
}

// DefaultOptions are regions by name, over HTTPS. Zone and Decider are yet to be
// set.
func DefaultOptions() Options {
	return Options{Location: ByName, Scheme: "https", Logger: slog.New(slog.DiscardHandler)}
}

// Handler redirects. It is safe for concurrent use and keeps nothing between
// requests.
type Handler struct {
	opts    Options
	zone    string // lower case
	trust   regions.TrustedProxies
	token   *regions.Token // nil if there is none
	metrics *metrics
	warned  *sync.Map // regions whose unusable ticket keys were logged
}

// New makes a handler. It fails if an option is missing or wrong, or if the
// registry refuses the metrics. Handlers that share a registry share its
// counters, so that a new one can replace another.
func New(opts Options) (*Handler, error) {
	zone, err := checkOptions(opts)
	if err != nil {
		return nil, err
	}
	m, err := newMetrics(opts.Registry)
	if err != nil {
		return nil, err
	}
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	if opts.Snapshot == nil {
		opts.Snapshot = func() regions.Snapshot { return regions.Snapshot{} }
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.Logger = opts.Logger.With("component", "redirect")
	return &Handler{
		opts: opts, zone: zone, trust: regions.NewTrustedProxies(opts.TrustedProxies),
		token: regions.NewToken(opts.Token), metrics: m, warned: new(sync.Map),
	}, nil
}

// ServeHTTP answers with 307, at /v1/route with the regions in order, or with an
// error in the format that the path's clients expect.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	if rpc.IsCall(r) {
		h.metrics.count(answer{result: resultNotFound, namedBy: byNothing}, time.Since(start))
		rpc.Refuse(w, rpc.Unimplemented, "this is an HTTP redirector, and gRPC clients cannot follow redirects; "+h.useDNS())
		return
	}
	h.write(w, r, h.answer(w, r), start)
}

// useDNS is the advice for clients that cannot follow redirects.
func (h *Handler) useDNS() string {
	return "connect to the DNS name " + h.zone + ", or to the model's name under it, instead"
}

// redirection is the body of a 307. Only clients that do not follow it see the
// body, and SDKs show them its "error".
type redirection struct {
	Region regions.ID `json:"region"`
	Error  string     `json:"error"`
}

// answer is what a client gets.
type answer struct {
	status       int
	result       string      // for metrics
	namedBy      string      // for metrics
	content      any         // becomes JSON; nil for an error
	problem      shape.Error // without its status
	location     string
	decision     string
	degraded     bool
	allow        string // methods
	authenticate string // scheme
	retryAfter   int    // seconds
}

// failed is an answer with an error's text, before any model is looked for.
func failed(status int, result, text string) answer {
	return answer{status: status, result: result, namedBy: byNothing, problem: shape.Error{Text: text}}
}

// Why a client should come back later, and when, in seconds. Each client draws
// from the lowest to three times that, so that they do not come back at once.
const (
	// A director hears of the regions within seconds of its start.
	retryNotReady = 1
	// An operator drains for minutes; asking sooner than this changes nothing.
	retryBarred = 10
)

func (h *Handler) answer(w http.ResponseWriter, r *http.Request) answer {
	t, ok := parseTarget(r)
	switch {
	case ok && t.path == routePath:
		return h.route(r)
	case !ok || !t.builtIn() && !h.isExtraPath(r.URL.Path):
		return failed(http.StatusNotFound, resultNotFound, "Not Found")
	}
	model, namedBy, err := h.model(w, r, t)
	if err != nil {
		return failed(http.StatusRequestTimeout, resultNoBody,
			"timed out reading the model name from the body; name it in the path or in the header "+modelHeader)
	}
	client := h.Client(r)
	d, err := h.opts.Decider.Decide(h.label(r.Host), model, client)
	if err != nil {
		return h.refusal(err, model, namedBy)
	}
	first := reachable(d.Candidates, client)
	base, err := h.base(first)
	if err != nil {
		return h.refusal(err, model, namedBy)
	}
	a := answer{
		status: http.StatusTemporaryRedirect, result: resultRedirected, namedBy: namedBy, decision: d.ID,
		location: base + h.withTicket(t.carry(), r, first.Region),
		content:  redirection{first.Region, "repeat the request at the Location header's URL; if your client cannot follow redirects, " + h.useDNS()},
	}
	if d.AllLost {
		a.result, a.degraded = resultDegraded, true
	}
	return a
}

// isExtraPath reports whether any agent lists path as an extra path.
func (h *Handler) isExtraPath(path string) bool {
	return slices.ContainsFunc(h.opts.Snapshot().Reports, func(r regions.Report) bool {
		return slices.Contains(r.Status.ExtraPaths, path)
	})
}

// errorFormat returns the frontend whose error format the sender of r expects.
func (h *Handler) errorFormat(r *http.Request) regions.Frontend {
	switch {
	case r.URL.Path == routePath: // belongs to no SDK
		return regions.HTTP
	case h.isExtraPath(r.URL.Path):
		return regions.OpenAI
	default:
		return shape.FrontendOf(r)
	}
}

// reachable is the first region that a client can connect to for all that is known: who came by IPv4 may have
// nothing else. DNS answers go by the same.
func reachable(all []director.Candidate, client netip.Addr) *director.Candidate {
	four := func(a netip.Addr) bool { return a.Unmap().Is4() }
	if client.IsValid() && four(client) {
		for i := range all {
			c := &all[i]
			if c.State != director.Draining && len(c.Endpoints) > 0 && slices.ContainsFunc(c.Endpoints[0].Addrs, four) {
				return c
			}
		}
	}
	return &all[0]
}

// Client is the address of who asks, behind trusted proxies too.
func (h *Handler) Client(r *http.Request) netip.Addr {
	return h.trust.Client(r.RemoteAddr, r.Header.Values("X-Forwarded-For"))
}

// refusal is the answer where no region was chosen.
func (h *Handler) refusal(err error, model regions.ModelName, namedBy string) answer {
	a := answer{status: http.StatusServiceUnavailable, namedBy: namedBy}
	var text string
	switch {
	case errors.Is(err, ErrUnknownModel):
		a.status, a.result = http.StatusNotFound, resultUnknownModel
		text = "Request for unknown model: '" + string(model) + "' is not found"
		a.problem.Param, a.problem.Code = "model", "model_not_found"
	case errors.Is(err, ErrBarred):
		a.result, a.retryAfter = resultBarred, jitter(retryBarred)
		text = "every region is drained; retry later"
	default:
		if !errors.Is(err, ErrNotReady) {
			h.opts.Logger.Error("failed to select a region for client", "model", model, "error", err)
		}
		a.result, a.retryAfter = resultNotReady, jitter(retryNotReady)
		text = "no region status received yet; retry later"
	}
	a.problem.Text = text
	return a
}

func jitter(lowest int) int { return lowest + rand.IntN(2*lowest+1) }

// write counts the answer and sends it. What follows the sending is no longer
// the client's wait.
func (h *Handler) write(w http.ResponseWriter, r *http.Request, a answer, start time.Time) {
	head := w.Header()
	head.Set("Cache-Control", "no-store")
	head.Set("Content-Type", "application/json")
	head.Set("X-Content-Type-Options", "nosniff")
	for name, value := range map[string]string{
		"Location": a.location, "Rhumb-Decision": a.decision, "Allow": a.allow, "WWW-Authenticate": a.authenticate,
	} {
		if value != "" {
			head.Set(name, value)
		}
	}
	if a.degraded {
		head.Set("Rhumb-Degraded", allLost)
	}
	if a.retryAfter > 0 {
		head.Set("Retry-After", strconv.Itoa(a.retryAfter))
	}
	out := bufferedResponse{ResponseWriter: w, status: a.status}
	if a.content == nil {
		a.problem.Status = a.status
		a.problem.WriteFor(&out, h.errorFormat(r), r)
		out.body.WriteByte('\n')
	} else if err := json.NewEncoder(&out).Encode(a.content); err != nil { // all contents are strings, numbers and addresses
		h.opts.Logger.Error("failed to encode response", "error", err)
	}
	h.metrics.count(a, time.Since(start))
	send(w, r, out.status, out.body.Bytes())
}
