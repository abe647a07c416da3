// Package redirect routes HTTP requests with a 307 redirect to the selected region. A Bearer key, which most
// clients would drop, travels in an encrypted ticket; it is never checked, stored or logged here. The body is
// inspected only if nothing else names the model. Clients that do their own failover get a ranked list from
// /v1/route.
//
// Only 307 works: many clients turn a POST into a GET on 301 and 302, and may cache 301 and 308 indefinitely.
package redirect

import (
	"cmp"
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
	"github.com/rhumb-lb/rhumb/internal/access/cors"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/apipath"
	"github.com/rhumb-lb/rhumb/internal/formats/shape"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// Decider selects regions for requests. It must be safe for concurrent use.
type Decider interface {
	// Decide returns at least one ranked candidate for a client, whose address is invalid if unknown. label is the
	// requested host's label: "@" for the apex and "" outside the zone. model is [core.Apex] if the request
	// named none. Errors match [ErrUnknownModel], [ErrBarred], [ErrResidency] or [ErrNotReady]. With
	// [ErrBarred], the decision may hold the drained candidates.
	Decide(label string, model core.ModelName, client netip.Addr) (director.Decision, error)
	// IsOutOfReach reports whether the asked regions lack a model, as opposed to expecting it back.
	IsOutOfReach(label string, model core.ModelName, asked core.Residency) bool
}

// Errors returned by a [Decider].
var (
	// ErrUnknownModel means that no region is known to have the model.
	ErrUnknownModel = errors.New("no region has the model")
	// ErrBarred means that drains or policy exclude every region that has the model.
	ErrBarred = errors.New("every region is drained or excluded by a routing rule")
	// ErrNotReady means that the director has not yet synced with the fleet.
	ErrNotReady = errors.New("no region status received yet")
)

// Location selects the form of redirect URLs.
type Location string

const (
	// ByName uses "<region>.route.<zone>". Go's HTTP client keeps Authorization on a redirect to a subdomain;
	// curl, httpx and requests drop it.
	ByName Location = "name"
	// ByEndpoint uses the endpoint that the region's agent advertises. Clients drop credentials unless the host is
	// the same.
	ByEndpoint Location = "endpoint"
)

// Options of a [Handler]. Start from [DefaultOptions].
type Options struct {
	Zone     string // without a trailing dot
	Location Location
	// Scheme and Port complete [ByName] URLs. Port 0 is the scheme's default.
	Scheme string
	Port   uint16
	// TrustedProxies are the peers whose X-Forwarded-For is accepted.
	TrustedProxies []netip.Prefix
	// Origins are the web origins whose pages may call the redirector.
	Origins cors.Origins
	// Token is the Bearer token required to query /v1/route for another client. Empty disables such queries.
	Token   string
	Decider Decider
	// Labels returns the model served under a label. If it is nil, the host never selects a model.
	Labels func(label string) (core.ModelName, bool)
	// CNAMEs returns the label for which another host name stands. It may be nil.
	CNAMEs func(host string) (label string, ok bool)
	// Snapshot returns the agents' statuses, which advertise ticket keys and extra paths. It must be
	// cheap. If it is nil, no tickets are issued and no extra paths are recognized.
	Snapshot func() core.Snapshot
	// DisableTickets leaves tickets out of all redirects.
	DisableTickets bool
	// Now is the clock used to issue tickets; nil uses the system's.
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry // nil exports no metrics
}

// DefaultOptions returns options for [ByName] over HTTPS. The caller must set Zone and Decider.
func DefaultOptions() Options {
	return Options{Location: ByName, Scheme: "https", Logger: slog.New(slog.DiscardHandler)}
}

// Handler serves redirects. It is safe for concurrent use and keeps no per-client state.
type Handler struct {
	opts     Options
	zone     string // lower case
	trust    core.TrustedProxies
	token    *core.Token // nil if there is none
	metrics  *metrics
	warned   *sync.Map // regions whose unusable ticket keys were logged
	refusals *usage.Sampler
}

// New returns a handler, or an error if an option is invalid or metric registration fails. Handlers that share a
// registry share its counters, so one can replace another on reload.
func New(opts Options) (*Handler, error) {
	zone, err := checkOptions(opts)
	if err != nil {
		return nil, err
	}
	m, err := newMetrics(opts.Registry)
	if err != nil {
		return nil, err
	}
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	if opts.Snapshot == nil {
		opts.Snapshot = func() core.Snapshot { return core.Snapshot{} }
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.Logger = opts.Logger.With("component", "redirect")
	return &Handler{
		opts: opts, zone: zone, trust: core.NewTrustedProxies(opts.TrustedProxies),
		token: core.NewToken(opts.Token), metrics: m, warned: new(sync.Map), refusals: new(usage.Sampler),
	}, nil
}

// ServeHTTP answers with a 307 redirect or, at /v1/route, with a ranked list of regions. Errors use
// the format that clients of the requested path expect.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	start := time.Now()
	if rpc.IsCall(r) {
		a := outcome{status: http.StatusOK, result: resultNotFound, namedBy: byNothing}
		h.metrics.count(a, time.Since(start))
		h.record(w, r, a, start)
		rpc.Refuse(w, rpc.Unimplemented, "this is an HTTP redirector, and gRPC clients cannot follow redirects; "+h.useDNS())
		return
	}
	h.write(w, r, h.answer(w, r), start)
}

// useDNS is the advice for clients that cannot follow redirects.
func (h *Handler) useDNS() string {
	return "connect to the DNS name " + h.zone + ", or to the model's name under it, instead"
}

// redirection is the body of a 307. Only clients that do not follow the redirect see the body, and
// SDKs show its "error" field to the user.
type redirection struct {
	Region core.RegionID `json:"region"`
	Error  string        `json:"error"`
}

// outcome describes the response to send.
type outcome struct {
	status       int
	result       string      // for metrics
	namedBy      string      // for metrics
	content      any         // becomes JSON; nil for an error
	problem      shape.Error // the error to send; write sets its Status
	location     string
	decision     string
	reason       string         // for Rhumb-Reason
	model        core.ModelName // for the access log
	region       core.RegionID  // for the access log
	degraded     bool
	allow        string // methods for the Allow header
	authenticate string // scheme for the WWW-Authenticate header
	retryAfter   int    // seconds
	shouldRetry  string // X-Should-Retry, which the SDKs of OpenAI and Anthropic obey
}

// failed returns an error response that is not tied to a model.
func failed(status int, result, text string) outcome {
	return outcome{status: status, result: result, namedBy: byNothing, problem: shape.Error{Text: text}}
}

// Minimum Retry-After values, in seconds. Responses are jittered up to three times these, to spread out retries.
const (
	// retryNotReady applies before the director has synced with the fleet, which takes only seconds.
	retryNotReady = 1
	// retryBarred applies when every region is drained. Drains last for minutes, so earlier retries are pointless.
	retryBarred = 10
)

func (h *Handler) answer(w http.ResponseWriter, r *http.Request) outcome {
	t, ok := parseTarget(r)
	switch preflight := cors.IsPreflight(r); {
	case preflight && h.opts.Origins.Allows(r.Header.Get("Origin")): // browsers do not follow a redirect of a preflight request
		return outcome{status: http.StatusOK, result: resultPreflight, namedBy: byNothing, content: struct{}{}}
	case preflight:
		return failed(http.StatusForbidden, resultForbidden, cors.RefusedText)
	case ok && t.path == routePath:
		return h.route(r)
	case !ok || !t.builtIn() && !h.isExtraPath(r.URL.Path):
		return failed(http.StatusNotFound, resultNotFound, apipath.UnknownText)
	}
	model, namedBy, err := h.model(w, r, t)
	if err != nil {
		return failed(http.StatusRequestTimeout, resultNoBody,
			"timed out reading the model name from the body; name it in the path or in the header "+modelHeader)
	}
	client := h.Client(r)
	d, err := h.decide(r, model, client)
	if err != nil {
		no := h.refusal(err, model, namedBy)
		if h.isFinal(err, r, model) {
			no.shouldRetry = "false"
		}
		return no
	}
	first := reachable(d.Candidates, client)
	base, err := h.base(first)
	if err != nil {
		return h.refusal(err, model, namedBy)
	}
	a := outcome{
		status: http.StatusTemporaryRedirect, result: resultRedirected, namedBy: namedBy, decision: d.ID, model: model, region: first.Region,
		location: base + h.withTicket(h.opts.Origins.AddOrigin(withResidency(t.escaped(), &d), r), r, first.Region),
		content:  redirection{first.Region, "repeat the request at the Location header's URL; if your client cannot follow redirects, " + h.useDNS()},
	}
	if d.AllLost {
		a.result, a.degraded = resultDegraded, true
	}
	return a
}

// isExtraPath reports whether any agent lists path as an extra path.
func (h *Handler) isExtraPath(path string) bool {
	return slices.ContainsFunc(h.opts.Snapshot().Reports, func(r core.Report) bool {
		return slices.Contains(r.Status.ExtraPaths, path)
	})
}

// errorFormat returns the API (Triton's or OpenAI's) whose error format the sender of r expects.
func (h *Handler) errorFormat(r *http.Request) core.Frontend {
	switch {
	case r.URL.Path == routePath: // Rhumb's own API, so no SDK's format applies
		return core.HTTP
	case h.isExtraPath(r.URL.Path):
		return core.OpenAI
	default:
		return shape.FrontendOf(r)
	}
}

// reachable returns the first candidate that the client can connect to. As in DNS answers, an IPv4 client is
// assumed to lack IPv6.
func reachable(all []director.Candidate, client netip.Addr) *director.Candidate {
	four := func(a netip.Addr) bool { return a.Unmap().Is4() }
	if client.IsValid() && four(client) {
		open, _ := splitDrained(all)
		for i := range open {
			c := &open[i]
			if len(c.Endpoints) > 0 && slices.ContainsFunc(c.Endpoints[0].Addrs, four) {
				return c
			}
		}
	}
	return &all[0]
}

// Client returns the client's address, honoring X-Forwarded-For from trusted proxies.
func (h *Handler) Client(r *http.Request) netip.Addr {
	return h.trust.Client(r.RemoteAddr, r.Header.Values("X-Forwarded-For"))
}

// refusal converts a routing error into a response.
func (h *Handler) refusal(err error, model core.ModelName, namedBy string) outcome {
	a := outcome{status: http.StatusServiceUnavailable, namedBy: namedBy, model: model}
	var text string
	switch {
	case errors.Is(err, ErrUnknownModel):
		a.status, a.result = http.StatusNotFound, resultUnknownModel
		text = "Request for unknown model: '" + string(model) + "' is not found"
		a.problem.Param, a.problem.Code = "model", "model_not_found"
	case errors.As(err, new(badResidencyError)):
		a.status, a.result, text = http.StatusBadRequest, resultBadQuery, err.Error()
	case errors.Is(err, ErrResidency):
		a.result, a.retryAfter, text = resultBarred, jitter(retryBarred), err.Error()
		a.reason, a.problem.Code = residencyReason, residencyReason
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

// write records metrics and sends the response. Metrics come first, so they exclude the time spent draining the
// body.
func (h *Handler) write(w http.ResponseWriter, r *http.Request, a outcome, start time.Time) {
	head := w.Header()
	head.Set("Cache-Control", "no-store")
	head.Set("Content-Type", "application/json")
	head.Set("X-Content-Type-Options", "nosniff")
	for name, value := range map[string]string{
		"Location": a.location, "Rhumb-Decision": a.decision, "Allow": a.allow, "WWW-Authenticate": a.authenticate,
		"Rhumb-Reason": a.reason, "X-Should-Retry": a.shouldRetry,
	} {
		if value != "" {
			head.Set(name, value)
		}
	}
	if len(h.opts.Origins) > 0 {
		cors.SetHeaders(head, r, h.opts.Origins.Allows(r.Header.Get("Origin")))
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
	h.record(w, r, a, start)
	send(w, r, out.status, out.body.Bytes())
}
