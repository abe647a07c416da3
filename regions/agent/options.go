// Package agent implements a region's daemon. It discovers and probes pods,
// balances client requests across them, spills requests over to another region
// when no local pod can take them, and reports the region's status to the
// directors twice a second.
//
// Start with wiring.go, which creates the components, and lifecycle.go, which runs them. Other files have one subject each:
//
//   - status.go, listing.go: the status and the models that the agent reports.
//   - health.go: telling a global balancer to leave the region.
//   - changes.go: applying the fleet's changes to keys and routes.
//   - reload.go: applying a new configuration.
//   - overlap.go: running beside another process during rhumb restart.
//   - sleep.go, sleepers.go: leaving an idle pod asleep.
//   - leftout.go: explaining why a pod is left out.
package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// Options configure an [Agent]. Start with [DefaultOptions].
type Options struct {
	// Region and Location are the region's name and geographic position.
	Region   core.RegionID
	Location core.Location
	// Endpoints are the region's public addresses, in order of preference. Directors look up the host name of
	// an endpoint that lists no addresses.
	Endpoints []core.Endpoint
	// Models holds the settings of models, whose requests wait even if no pod has them.
	Models []Model
	// OnlyModels, unless empty, lists the only models and adapters to serve.
	OnlyModels []core.ModelName
	// OwnRules repeats OnlyModels and the Routes that are not of a policy file, for operators to copy.
	OwnRules names.Rules
	// OfferedModels, with those of operators' changes, is the policy's list of that kind. A model must pass both lists.
	OfferedModels []core.ModelName
	// Sources find the pods. Two sources must not find the same pod.
	Sources []discovery.Source
	// SourcesKey identifies the configuration of Sources. [Agent.Reload] replaces the running
	// sources if the key has changed.
	SourcesKey string
	// Upstream holds the credential and TLS settings for pods.
	Upstream Upstream
	// ExtraPaths are further paths whose POST requests go to the pods' OpenAI port.
	ExtraPaths []string
	// Standalone runs the agent outside any fleet, without gossip or spillover.
	// Gossip and Endpoints are not used.
	Standalone bool
	// Standby is for rhumb serve: another process still writes StateFile and Usage.File. See [Agent.Overlap].
	Standby bool
	// Listen lists the gateway's listen addresses, each as IP:port.
	Listen []string
	// PlainListen lists further addresses, which never use TLS.
	PlainListen []string
	// Admin configures the admin API.
	Admin admin.Options
	// TrustedProxies are the networks whose X-Forwarded-For headers are trusted.
	TrustedProxies []netip.Prefix
	// PreferHTTP2 gives HTTP/2 to every client that offers it, also under names that fail over.
	PreferHTTP2 bool
	Limits      proxy.Limits
	// Admit limits the queues in which requests wait for a slot.
	Admit admit.Options
	// LowShare is how full a pod may be for a request of low priority to start on it. Zero selects three quarters.
	LowShare core.Permille
	// Head limits request headers and idle connections.
	Head gateway.HeadLimits
	// Connections limits the gateway's connections. TrustedProxies are added to
	// its exempt networks.
	Connections guard.Limits
	// TLS, if not nil, makes the gateway serve HTTPS, with HTTP/2 negotiated by
	// ALPN. Otherwise the gateway serves HTTP/1.1 and HTTP/2 in cleartext (h2c).
	TLS *tls.Config
	// Keys are the accepted API keys. Nil disables authentication.
	Keys *keyring.Ring
	// DefaultKey is [gateway.Options.DefaultKey].
	DefaultKey string
	// StateFile, if set, preserves the daily and monthly counts across restarts.
	StateFile string
	// Issuers are the providers whose JSON Web Tokens are accepted like API keys. They need Keys to be set.
	Issuers []issuer.Issuer
	// IssuerCache is the file in which the issuers' signing keys are kept across restarts. It may be empty.
	IssuerCache string
	// ShareResponses lets any key use a stored response whose ID it knows.
	ShareResponses bool
	// ShareCaches and ShareSequences let all tenants share the engines' prefix caches and Triton's sequences.
	ShareCaches, ShareSequences bool
	// Controls is [gateway.Policy.Controls].
	Controls []string
	// Origins are the web origins whose pages may call the gateway.
	Origins []string
	// Routes are the aliases, splits and fallbacks of model names.
	Routes []names.Route
	// Book holds the configured teams and prices. The operators' changes win over them.
	Book budget.Book
	// Changes holds the operators' changes for a standalone agent. A member of a larger fleet gets them by gossip.
	Changes *changeset.Set
	// Providers are the hosted providers that keys may list.
	Providers []provider.Config
	// Balance is the default balancing algorithm, one of [balance.Names].
	Balance string
	// CacheOverflow is what happens when conversations outgrow the caches: "spill", "wait" or "ignore". Empty means "spill".
	CacheOverflow string
	// SpillOnlyWhenFull keeps requests in the region unless they would wait or lose their cache. Directors then move clients by load.
	SpillOnlyWhenFull bool
	// Probe configures the health checks of pods.
	Probe Probe
	// Canary configures synthetic inference probes, which find pods that report
	// ready but do not generate.
	Canary Canary
	// FixedSlots stops the agent from estimating a pod's slots (its concurrency
	// limit) from traffic. A pod whose slots are neither reported nor configured
	// then keeps the default.
	FixedSlots bool
	// Usage configures token counts and the usage file, and Tracing the export of spans.
	Usage   Usage
	Tracing Tracing
	// Gossip connects the agent to the fleet. Gossip.Name is the agent's name.
	Gossip gossip.Options
	// Draining drains the region for as long as it is set.
	Draining bool
	// Linger is how long the agent keeps accepting requests after announcing its
	// shutdown, so that cached DNS answers can expire.
	Linger time.Duration
	// Grace is how long the agent waits for open streams after Linger.
	Grace time.Duration
	// SpillTLS is the client TLS config for spillover to other regions' https endpoints. Nil trusts
	// the system's root CAs.
	SpillTLS *tls.Config
	// ListenStream opens the gateway's listeners, and Dial connects to pods and
	// other regions. Nil uses package net; simulations supply their own.
	ListenStream func(ctx context.Context, network, address string) (net.Listener, error)
	Dial         func(ctx context.Context, network, address string) (net.Conn, error)
	// ServesKeyless is [gateway.Policy.ServesKeyless].
	ServesKeyless func(*http.Request) bool
	// Intercept wraps the gateway's handler, so that another service can share its listeners. It may be nil.
	Intercept func(gateway http.Handler) http.Handler
	// Countries loads a function that maps an address to its country. Client statistics use it to
	// group low-traffic networks; if Countries is nil, those networks are reported without a
	// location. Loading may be slow, so it happens after the agent has started.
	Countries func() (func(netip.Addr) core.CellID, error)
	// Now returns the current time. Nil means time.Now.
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry
	// Version is the program version reported in KServe server metadata.
	Version string
}

// Model is the configuration of one model.
type Model struct {
	Name core.ModelName
	Host string // DNS label; derived from Name if empty
	// Balance overrides [Options.Balance] for this model.
	Balance string
	// Affinity selects the hash key if Balance is "hash".
	Affinity core.Affinity
	// Route controls how requests recover when a pod is lost.
	Route proxy.Route
	// NewestFirst changes the order of a standing queue; see [admit.Options.NewestFirst].
	NewestFirst bool
	// CacheOverflow overrides [Options.CacheOverflow] for this model.
	CacheOverflow string
	// CacheTokens is how many tokens the prefix cache of one pod keeps. If it is 0, the agent measures that.
	CacheTokens int64
	// Base makes this a LoRA adapter of another model, whose slots and settings it
	// shares. It is needed only if the engine does not mark its adapters.
	Base core.ModelName
	// TrustVersion makes the agent assume that two pods of Triton's vLLM backend have the same
	// weights if the model's version and configuration are equal. That backend does not report its
	// weights, and a stream may resume only on a pod with the same ones.
	TrustVersion bool
	// Slots is the most requests that a pod gets if the model was found in its list, or 0. Sources give the slots of the
	// models that they name.
	Slots int
	// WorkerSlots is the most requests that one worker behind a router gets, or 0.
	WorkerSlots int
}

// Probe configures the health checks of pods. Zero stands for a field's default.
type Probe struct {
	// Interval is the time from one round of checks to the next.
	Interval time.Duration
	// Timeout is how long a pod has to accept a connection, or to report a model ready on its KServe port. Its other
	// ports have 2 s to respond, or Timeout if that is longer.
	Timeout time.Duration
	// LetSleep spares idle pods all requests, and has clients wait for a pod to start as long as for a busy one.
	LetSleep bool
}

// Upstream holds the credential and TLS settings for requests and probes to pods.
// They are never used for other regions.
type Upstream struct {
	// Credential is the pods' API key. It may be empty.
	Credential string
	// Header is the header that carries Credential. If it is empty, or if it is
	// "Authorization" and Credential has no scheme such as "Basic ", the credential is sent as a bearer token.
	Header string
	// TLS, if not nil, is used to connect to pods.
	TLS *tls.Config
	// TLSPorts restricts TLS to the listed pod ports: "http", "grpc", "openai" or
	// "metrics".
	TLSPorts []string
}

// DefaultOptions returns the defaults. Linger is 25 s, five times the default DNS TTL, so cached
// answers expire before the agent stops accepting requests. Grace lets ten-minute streams finish.
func DefaultOptions() Options {
	return Options{
		Limits:      proxy.DefaultLimits(),
		Admit:       admit.DefaultOptions(),
		Connections: guard.DefaultLimits(),
		Head:        gateway.DefaultHeadLimits(),
		Gossip:      gossip.DefaultOptions(),
		Balance:     balance.CacheAwareName,
		Usage:       Usage{MaxSize: 64 << 20, MaxFiles: 10, AskEngine: true},
		Linger:      25 * time.Second,
		Grace:       10 * time.Minute,
	}
}

// balances returns the names of all configured balancing algorithms.
func (o *Options) balances() []string {
	out := []string{o.Balance}
	for _, m := range o.Models {
		out = append(out, cmp.Or(m.Balance, o.Balance))
	}
	return out
}

func (o *Options) complete() error {
	if err := o.Region.Validate(); err != nil {
		return err
	}
	var errs []error
	if len(o.Listen) == 0 {
		errs = append(errs, errors.New("at least one listen address is required"))
	}
	if len(o.Endpoints) == 0 && !o.Standalone {
		errs = append(errs, errors.New("at least one endpoint is required, so that clients can reach the region"))
	}
	errs = append(errs, checkEndpoints(o.Endpoints))
	if len(o.Sources) == 0 {
		errs = append(errs, errors.New("at least one discovery source is required"))
	}
	if o.Probe.Interval < 0 || o.Probe.Timeout < 0 {
		errs = append(errs, errors.New("the interval and timeout of health checks must not be negative"))
	}
	errs = append(errs, o.Admin.Check(), o.checkAccess(), o.checkProviders(), o.checkCacheOverflow())
	for _, path := range o.ExtraPaths {
		errs = append(errs, gateway.CheckExtraPath(path))
	}
	for _, name := range o.balances() {
		if _, err := balance.ByName(name, nil); err != nil {
			errs = append(errs, err)
		}
	}
	if o.Probe.LetSleep && o.Admit.StalledWait > 0 {
		o.Admit.StalledWait = max(o.Admit.StalledWait, o.Admit.LongestWait)
	}
	if o.ListenStream == nil {
		o.ListenStream = new(net.ListenConfig).Listen
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Logger = diagnostics.Attach(o.Logger, o.Version)
	o.Registry = cmp.Or(o.Registry, prometheus.NewRegistry())
	return errors.Join(errs...)
}
