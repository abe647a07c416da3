package agent

import (
	"cmp"
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

var overflowByName = map[string]conversations.Overflow{"": conversations.Spill, "spill": conversations.Spill, "wait": conversations.Wait, "ignore": conversations.Ignore}

// cacheOverflow returns what happens when a model's conversations outgrow the caches. It takes no lock.
func (a *Agent) cacheOverflow(name core.ModelName) conversations.Overflow {
	if !a.cacheAware(name) {
		return conversations.Ignore // no conversations are recognized, so the caches would always seem empty
	}
	return overflowByName[cmp.Or(a.catalog.Load().model(name).CacheOverflow, *a.overflow.Load())]
}

// checkCacheOverflow checks the default and each model's value.
func (o *Options) checkCacheOverflow() error {
	for i := range o.Models {
		m := &o.Models[i]
		if err := checkOverflow(cmp.Or(m.CacheOverflow, o.CacheOverflow), cmp.Or(m.Balance, o.Balance)); err != nil {
			return fmt.Errorf("model %s: %w", m.Name, err)
		}
	}
	return checkOverflow(o.CacheOverflow, o.Balance)
}

func checkOverflow(name, algorithm string) error {
	switch overflow, known := overflowByName[name]; {
	case !known:
		return fmt.Errorf("unknown cache overflow %q; use spill, wait or ignore", name)
	case overflow == conversations.Wait && algorithm != balance.CacheAwareName:
		return fmt.Errorf("cache overflow %q has no effect with %s balancing; use %s", name, algorithm, balance.CacheAwareName)
	}
	return nil
}
