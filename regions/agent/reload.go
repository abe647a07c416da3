package agent

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/engines/inventory"
)

// connections returns the connection limits, with trusted proxies exempt.
func (o *Options) connections() guard.Limits {
	l := o.Connections
	l.Exempt = slices.Concat(l.Exempt, o.TrustedProxies)
	return l
}

// Reload applies new options without interrupting requests, which finish under
// the settings they started with. It can change endpoints, models, balancing, upstream settings, providers,
// extra paths, trusted proxies, API keys, issuers, origins, routes, limits (except Limits.Dial and Head),
// certificates, gossip keys, the admin token, Draining, Linger and Grace. If o is invalid
// or differs in any other setting, Reload returns an error and changes nothing.
//
// Options that hold functions or stateful values are neither compared nor replaced: Sources (unless
// SourcesKey has changed), SpillTLS, ListenStream, Dial, Intercept, Now, Logger, Registry, Version, DefaultKey, Standby,
// and the fields that [gossip.Options.Fixed] ignores. Reload must not be called concurrently.
func (a *Agent) Reload(o Options) error {
	if err := errors.Join(o.complete(), a.checkReloadable(&o)); err != nil {
		return fmt.Errorf("agent of region %s: %w", a.opts.Region, err)
	}
	if !o.Standalone {
		if err := checkGranted(o.Gossip.Identity, o.Endpoints); err != nil {
			return fmt.Errorf("agent of region %s: %w", a.opts.Region, err)
		}
		if err := a.gossip.Reload(&o.Gossip); err != nil {
			return fmt.Errorf("agent of region %s: %w", a.opts.Region, err)
		}
	}
	a.inventory.SetAccess(inventory.Access(o.Upstream))
	a.reloadModels(&o)
	a.providers.Update(o.Providers)
	a.reloadAccess(&o)
	o.Changes = nil // see newAccess; the pointers below keep all of o
	a.configuredEndpoints.Store(&o.Endpoints)
	a.extraPaths.Store(&o.ExtraPaths)
	a.local.SetQueueLimits(o.Admit)
	a.guard.SetLimits(o.connections())
	a.pool.SetLowShare(o.LowShare)
	a.proxy.SetLimits(o.Limits)
	a.tls.Set(o.serverTLS())
	a.admin.Set(o.Admin)
	a.applyDrainSetting(o.Draining)
	a.shutdown.Store(&shutdownTimeouts{o.Linger, o.Grace})
	return nil
}

// reloadAccess applies new keys, issuers, origins and routes.
func (a *Agent) reloadAccess(o *Options) {
	a.accessMu.Lock()
	defer a.accessMu.Unlock()
	a.setAccess(a.newAccess(o))
}

// reloadModels applies new models and sources.
func (a *Agent) reloadModels(o *Options) {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	for _, m := range a.catalog.Load().configured {
		a.removed[m.Name] = true
	}
	for _, m := range o.Models {
		delete(a.removed, m.Name)
	}
	previous := *a.balance.Swap(&o.Balance)
	a.overflow.Store(&o.CacheOverflow)
	a.spillsOnlyWhenFull.Store(o.SpillOnlyWhenFull)
	a.onlyModels = slices.Clone(o.OnlyModels)
	a.applyLocked(slices.Clone(o.Models))
	if previous != o.Balance {
		a.applyDefaultBalanceLocked()
	}
	if o.SourcesKey != a.sourcesKey {
		select {
		case <-a.newSources: // discard an earlier reload's sources that have not started yet
		default:
		}
		a.sourcesKey = o.SourcesKey
		a.newSources <- o.Sources
	}
}

// applyDefaultBalanceLocked gives the default algorithm to each model that has none of its own.
func (a *Agent) applyDefaultBalanceLocked() {
	for _, m := range a.pool.Models(a.opts.Now(), nil) {
		if a.catalog.Load().model(m.Name).Balance == "" {
			a.pool.AddModel(m.Name, newSelector(*a.balance.Load()))
		}
	}
}

// checkReloadable returns an error naming the changed options that require a
// restart.
func (a *Agent) checkReloadable(o *Options) error {
	var names []string
	if !o.Standalone && !a.opts.Standalone {
		names = a.opts.Gossip.Fixed(&o.Gossip)
	}
	for name, differs := range map[string]bool{
		"the region":                 o.Region != a.opts.Region || o.Location != a.opts.Location,
		"gateway listeners":          !slices.Equal(o.Listen, a.opts.Listen) || !slices.Equal(o.PlainListen, a.opts.PlainListen),
		"the admin listener":         o.Admin.Listen != a.opts.Admin.Listen,
		"standalone mode":            o.Standalone != a.opts.Standalone,
		"request header limits":      o.Head != a.opts.Head,
		"the preferred protocol":     o.PreferHTTP2 != a.opts.PreferHTTP2,
		"the connect timeout":        o.Limits.Dial != a.opts.Limits.Dial,
		"which pod ports use TLS":    (o.Upstream.TLS == nil) != (a.opts.Upstream.TLS == nil) || !slices.Equal(o.Upstream.TLSPorts, a.opts.Upstream.TLSPorts),
		"the state file":             o.StateFile != a.opts.StateFile,
		"usage and tracing settings": o.Usage != a.opts.Usage || o.Tracing != a.opts.Tracing,
		"health checks":              o.Probe != a.opts.Probe,
		"canaries":                   o.Canary != a.opts.Canary,
		"slot learning":              o.FixedSlots != a.opts.FixedSlots,
	} {
		if differs {
			names = append(names, name)
		}
	}
	err := errors.Join(a.tls.Allows(o.TLS), a.admin.Check(o.Admin))
	if len(names) > 0 {
		slices.Sort(names)
		err = errors.Join(err, fmt.Errorf("only a restart can change %s", strings.Join(names, ", ")))
	}
	return err
}
