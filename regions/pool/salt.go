package pool

import (
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions/caches/saltcheck"
)

// This file gives access to what is known about each pod's handling of cache salts. That knowledge ends when its engine restarts.

// SaltChecks returns the checks of the lease's pod, as it was at claim time.
func (l *Lease) SaltChecks() *saltcheck.Checks { return l.prompt.salts }

// PodsIgnoringSalt describes each pod and model that has been measured to ignore the salt, in any order.
func (p *Pool) PodsIgnoringSalt(now time.Time) (found []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models.byName {
		for _, b := range m.backends {
			if !b.discovery.listed {
				continue
			}
			if paths := b.cache.salts.Ignored(now); len(paths) > 0 {
				found = append(found, fmt.Sprintf("%s for %s on %s", b.pod.id, m.name, strings.Join(paths, " and ")))
			}
		}
	}
	return found
}
