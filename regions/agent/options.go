// Package agent is the daemon of a region: it finds and probes the pods, takes
// the clients' requests, sends each to the pod that is freest or, when no pod
// here can take it, one hop on to another region, and tells the directors twice
// a second how the region does.
package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admin"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/discovery"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/guard"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// Options are what an agent is made from. Start with [DefaultOptions].
type Options struct {
	// Region is the region's name, and Location where it is.
	Region   regions.ID
	Location regions.Location
	// Endpoints are where clients reach the region, the best first.
	Endpoints []regions.Endpoint
	// Models are those that the region is meant to serve. Pods may serve others
	// too; see [regions.AnyModel].
	Models []Model
	// Sources find the pods. Two sources must not find the same pod.
	Sources []discovery.Source
	// SourcesKey identifies the configuration of Sources. [Agent.Reload] replaces the
	// running sources if it has changed.
	SourcesKey string
	// Upstream holds the credential and TLS settings for pods.
	Upstream Upstream
	// ExtraPaths are further paths whose POST requests go to the pods' OpenAI port.
	ExtraPaths []string
	// Standalone runs the agent outside any fleet, without gossip or spillover.
	// Gossip and Endpoints are not used.
	Standalone bool
	// Listen are the gateway's addresses, IP:port.
	Listen []string
	// Admin is the admin API.
	Admin admin.Options
	// TrustedProxies may say in X-Forwarded-For who the client is.
	TrustedProxies []netip.Prefix
	Limits         proxy.Limits
	// Admit bounds the lines in which requests wait for a free slot.
	Admit admit.Options
	// Head bounds requests' heads and idle connections.
	Head gateway.HeadLimits
	// Connections bound the gateway's connections; the trusted proxies are exempt
	// beside those that are listed.
	Connections guard.Limits
	// TLS serves the gateway over TLS, with HTTP/2 by ALPN; nil serves plain HTTP,
	// HTTP/1.1 and h2c.
	TLS *tls.Config
	// Keys are who may use the gateway; nil lets everybody in.
	Keys *keyring.Ring
	// Balance is how a pod is chosen among those of a model, one of [balance.Names],
	// unless the model has its own.
	Balance string
	// Canary finds pods that say they are ready and do not generate.
	Canary Canary
	// FixedSlots learns no slots: a pod that reports none, and for which none are
	// configured, keeps what it is taken to have.
	FixedSlots bool
	// Gossip connects the agent to the fleet. Its Name is the agent's.
	Gossip gossip.Options
	// Linger is how long a stopping agent goes on taking new requests after it
	// has said that it drains: until clients have heard that they go elsewhere.
	Linger time.Duration
	// Grace is how long it then waits for the streams that it has.
	Grace time.Duration
	// SpillTLS is used towards https endpoints of other regions; nil trusts the
	// system's roots.
	SpillTLS *tls.Config
	// ListenStream opens the gateway's listeners, and Dial connections to pods
	// and other regions; nil uses the system's. A simulated network can stand
	// between.
	ListenStream func(ctx context.Context, network, address string) (net.Listener, error)
	Dial         func(ctx context.Context, network, address string) (net.Conn, error)
	// Countries gives what says in which country's cell an address is. Directors are told the
	// clients by country of whom there are few elsewhere; with nil, of nowhere. It is called
	// while the agent runs already, since it may take long.
	Countries func() (func(netip.Addr) regions.CellID, error)
	// Now is the clock; nil uses the system's.
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry
	// Version is the program's, for Triton's server metadata.
	Version string
}

// Model is a model as the operator configures it.
type Model struct {
	Name regions.ModelName
	Host string // its DNS label; empty to make it from the name
	// Balance is how a pod is chosen for it; empty as for all models.
	Balance string
	// Affinity is what requests have in common that meet on one pod, if Balance is
	// hash.
	Affinity regions.Affinity
	// Route is what is done when a pod is lost.
	Route proxy.Route
	// Base makes this a LoRA adapter of another model, whose slots and settings it
	// shares. It is needed only if the engine does not mark its adapters.
	Base regions.ModelName
	// TrustVersion assumes that pods of Triton's vLLM backend have the same weights
	// if the model's version and configuration are equal.
	TrustVersion bool
}

// Upstream holds the credential and TLS settings for requests and probes to pods.
// They are never used for other regions.
type Upstream struct {
	// Credential is the pods' API key. It may be empty.
	Credential string
	// Header is the header that carries Credential. If it is empty or
	// "Authorization", the credential is sent as a bearer token.
	Header string
	// TLS, if not nil, is used to connect to pods.
	TLS *tls.Config
	// TLSPorts limits TLS to some of "http", "grpc", "openai" and "metrics".
	TLSPorts []string
}

// DefaultOptions are the defaults of all that has one. Linger is the default TTL
// of DNS answers and a quarter, so that a cached answer has run out when the
// region stops taking requests. Grace lets streams of ten minutes end.
func DefaultOptions() Options {
	return Options{
		Limits:      proxy.DefaultLimits(),
		Admit:       admit.DefaultOptions(),
		Connections: guard.DefaultLimits(),
		Head:        gateway.DefaultHeadLimits(),
		Gossip:      gossip.DefaultOptions(),
		Balance:     "least-connections",
		Linger:      25 * time.Second,
		Grace:       10 * time.Minute,
	}
}

// balance is how a pod is chosen for a model.
func (o *Options) balance(name regions.ModelName) string {
	for _, m := range o.Models {
		if m.Name == name && m.Balance != "" {
			return m.Balance
		}
	}
	return o.Balance
}

// balances are all that are configured.
func (o *Options) balances() []string {
	out := []string{o.Balance}
	for _, m := range o.Models {
		out = append(out, o.balance(m.Name))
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
	for _, e := range o.Endpoints {
		if len(e.Addrs) == 0 {
			errs = append(errs, fmt.Errorf("endpoint %s: at least one IP address is required for DNS answers", e.URL()))
		}
	}
	if len(o.Sources) == 0 {
		errs = append(errs, errors.New("at least one discovery source is required"))
	}
	errs = append(errs, o.Admin.Check())
	for _, path := range o.ExtraPaths {
		errs = append(errs, gateway.CheckExtraPath(path))
	}
	for _, name := range o.balances() {
		if _, err := balance.ByName(name, nil); err != nil {
			errs = append(errs, err)
		}
	}
	if o.ListenStream == nil {
		o.ListenStream = new(net.ListenConfig).Listen
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Registry == nil {
		o.Registry = prometheus.NewRegistry()
	}
	return errors.Join(errs...)
}
