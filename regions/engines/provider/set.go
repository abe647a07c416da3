package provider

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Options configures a [Set]. All fields but LedgerWait and Dial are required.
type Options struct {
	// Ledger counts each provider's use as it does that of an API key.
	Ledger *quota.Ledger
	// LedgerWait is how long a new Set waits for [quota.Ledger.Synced] before it uses a provider that has a daily cap.
	LedgerWait time.Duration
	// OnFree is called for each model of a provider whose request has ended.
	OnFree   func(core.ModelName)
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Now      func() time.Time
	Logger   *slog.Logger
	Registry prometheus.Registerer
}

// Set holds an agent's providers. It is safe for concurrent use.
type Set struct {
	opts    Options
	started time.Time
	byName  atomic.Pointer[map[string]*provider]
	metrics metrics

	mu      sync.Mutex
	running map[core.ModelName]int
}

// provider is one version of a provider's settings.
type provider struct {
	Config
	account   string // its ID in the ledger
	base      *url.URL
	endpoint  core.Endpoint
	transport *http.Transport
	healthOf  map[core.ModelName]*health
}

// NewSet returns a Set without providers.
func NewSet(o Options) *Set {
	s := &Set{opts: o, started: o.Now(), metrics: newMetrics(o.Registry), running: map[core.ModelName]int{}}
	s.byName.Store(&map[string]*provider{})
	return s
}

// Update replaces the providers with valid ones. A provider keeps its connections and its pause unless the way to reach it
// has changed. Calls must not overlap.
func (s *Set) Update(configs []Config) {
	before, after := *s.byName.Load(), map[string]*provider{}
	for _, c := range configs {
		p := &provider{Config: c, account: "\x00provider " + c.Name} // no key or token has such an ID
		p.base, p.endpoint, _ = c.parseURL()
		old := before[c.Name]
		if old == nil || old.URL != c.URL || old.Credential != c.Credential || !old.Roots.Equal(c.Roots) {
			old = &provider{transport: newTransport(&c, s.opts.Dial)}
		}
		p.transport = old.transport
		p.healthOf = map[core.ModelName]*health{}
		for model := range c.Models {
			p.healthOf[model] = cmp.Or(old.healthOf[model], newHealth())
		}
		after[c.Name] = p
	}
	s.byName.Store(&after)
}

// Models returns the models of those among the named providers that a residency allows. With embeds, it returns only
// those whose embeddings they serve.
func (s *Set) Models(names []string, residency core.Residency, embeds bool) (all []core.ModelName) {
	for _, p := range s.allowed(names, residency) {
		for model := range p.Models {
			if p.serves(model, embeds) {
				all = append(all, model)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Lists reports whether any provider has a model.
func Lists(s *Set, model core.ModelName) bool {
	for _, p := range *s.byName.Load() {
		if _, listed := p.Models[model]; listed {
			return true
		}
	}
	return false
}

func (s *Set) allowed(names []string, residency core.Residency) (all []*provider) {
	for _, name := range names {
		if p := (*s.byName.Load())[name]; p != nil && residency.Allows("", p.Geographies) {
			all = append(all, p)
		}
	}
	return all
}

// isCapped reports whether p's tokens for the day are used up.
func (s *Set) isCapped(now time.Time, p *provider) bool {
	return p.TokensPerDay > 0 && s.opts.Ledger.Used(now, p.account).TokensPerDay >= p.TokensPerDay
}

// CloseIdle closes idle connections. Call it at shutdown.
func (s *Set) CloseIdle() {
	for _, p := range *s.byName.Load() {
		p.transport.CloseIdleConnections()
	}
}

// Running returns the number of this agent's requests at providers, by the fleet's name of the model.
func (s *Set) Running() map[core.ModelName]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.running)
}

func (s *Set) addRunning(model core.ModelName, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running[model] += n; s.running[model] == 0 {
		delete(s.running, model)
	}
}

// knowsUsage reports whether the ledger can be trusted with p's daily cap. After a start it lacks the earlier counts.
func (s *Set) knowsUsage(now time.Time, p *provider) bool {
	select {
	case <-s.opts.Ledger.Synced():
		return true
	default:
		return p.TokensPerDay == 0 || now.Sub(s.started) >= s.opts.LedgerWait
	}
}
