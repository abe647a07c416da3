package agent

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// checkEndpoints returns an error if there are more endpoints or addresses than fit in a gossiped
// status, or if an endpoint cannot be used in DNS answers.
func checkEndpoints(all []core.Endpoint) error {
	var errs []error
	if len(all) > wire.MaxEndpoints {
		errs = append(errs, fmt.Errorf("%d endpoints, at most %d allowed", len(all), wire.MaxEndpoints))
	}
	for _, e := range all {
		if _, err := netip.ParseAddr(e.Host); err == nil && len(e.Addrs) == 0 {
			errs = append(errs, fmt.Errorf("endpoint %s: a host name or an IP address is required for DNS answers", e.URL()))
		}
		if len(e.Addrs) > wire.MaxAddrs {
			errs = append(errs, fmt.Errorf("endpoint %s: %d addresses, at most %d allowed", e.URL(), len(e.Addrs), wire.MaxAddrs))
		}
	}
	return errors.Join(errs...)
}

// checkGranted returns an error unless id's certificate allows all the endpoints.
func checkGranted(id *fleet.Identity, all []core.Endpoint) error {
	return id.Cert.Grant.AllowsStatus(&core.Status{Endpoints: all})
}

// currentEndpoints returns the endpoints for the next status. A reload may bring new endpoints together with the
// certificate that allows them. Gossip switches to that certificate a second later, and until then the previous
// endpoints stay in use.
func (a *Agent) currentEndpoints() []core.Endpoint {
	if a.opts.Standalone {
		return nil
	}
	if next := a.configuredEndpoints.Load(); next != a.publishedEndpoints.Load() && checkGranted(a.gossip.Identity(), *next) == nil {
		a.publishedEndpoints.Store(next)
	}
	return *a.publishedEndpoints.Load()
}

// failsOver reports whether DNS may move a host name to another region. The names of the region's own endpoints, which other
// regions and rhumb connect use, stay.
func (a *Agent) failsOver(host string) bool {
	isOwn := func(e core.Endpoint) bool { return strings.EqualFold(strings.TrimSuffix(e.Host, "."), host) }
	return !a.opts.Standalone && !slices.ContainsFunc(*a.configuredEndpoints.Load(), isOwn) && !slices.ContainsFunc(*a.publishedEndpoints.Load(), isOwn)
}
