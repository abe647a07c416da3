package agent

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/rhumb-lb/rhumb/regions/engines/provider"
)

func (o *Options) checkProviders() error {
	var errs []error
	for i, p := range o.Providers {
		if setting, err := p.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("provider %q: %s: %w", p.Name, setting, err))
		}
		if slices.ContainsFunc(o.Providers[:i], func(other provider.Config) bool { return other.Name == p.Name }) {
			errs = append(errs, fmt.Errorf("two providers have the name %q", p.Name))
		}
	}
	return errors.Join(errs...)
}

// newProviders must be called after the proxy has been created.
func (a *Agent) newProviders(log *slog.Logger) *provider.Set {
	o := &a.opts
	options := provider.Options{
		Ledger: a.counts.Ledger, OnFree: a.local.Queue.Free, Dial: o.Dial, Now: o.Now, Logger: log.With("component", "provider"), Registry: o.Registry,
	}
	if !o.Standalone {
		options.LedgerWait = ledgerWait
	}
	providers := provider.NewSet(options)
	providers.Update(o.Providers)
	return providers
}
