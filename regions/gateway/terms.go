package gateway

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// termsPath tells a client's proxy what it must know before it sends a request: ?model=NAME.
const termsPath = "/rhumb/terms"

// terms is the response at termsPath.
type terms struct {
	// Regions are those that the key is restricted to, if any.
	Regions []core.RegionID `json:"regions,omitempty"`
	// Geography is the key's restriction to geographies, if any.
	Geography core.Residency `json:"geography,omitempty"`
	// Profile, NoReplay and NoResume are the model's settings; see [proxy.Route].
	Profile  string `json:"profile,omitempty"`
	NoReplay bool   `json:"no_replay,omitempty"`
	NoResume bool   `json:"no_resume,omitempty"`
}

// serveTerms needs a key, but does not count against its rate: the request that follows must not be refused because
// of this one. It is also served in regions that the key may not use.
func (g *Gateway) serveTerms(policy *accessPolicy, inbound *requestState, r *http.Request) error {
	inbound.route.name = routeTerms
	if policy.pending {
		return errKeysPending
	}
	if policy.keys != nil {
		if err := g.findKey(policy, inbound, r, ""); err != nil {
			return err
		}
	}
	route := g.recoveryOf(inbound, core.ModelName(r.URL.Query().Get("model")))
	inbound.Header().Set("Cache-Control", "no-store")
	writeJSON(inbound, terms{
		Regions: inbound.key.Bound(), Geography: inbound.key.Residency(),
		Profile: profileName(route.Profile), NoReplay: route.NoReplay, NoResume: route.NoResume,
	})
	return nil
}

// recoveryOf returns the settings that hold for every model that may serve the key's requests for name.
func (g *Gateway) recoveryOf(inbound *requestState, name core.ModelName) proxy.Route {
	switch route := inbound.rights().Route(name); {
	case !inbound.rights().MaySend(name):
		return proxy.Route{}
	case route == nil:
		return g.forwarder.RouteOf(inbound.names.Canonical(name))
	default:
		var all []proxy.Route
		for _, t := range route.Targets {
			if route.Permits(inbound.rights().Via(route), t.Model) {
				all = append(all, g.forwarder.RouteOf(t.Model))
			}
		}
		if route.Fallback != "" && inbound.rights().Model(route.Fallback) {
			all = append(all, g.forwarder.RouteOf(route.Fallback))
		}
		return strictest(all)
	}
}

// strictest returns the settings that are safe for all of routes.
func strictest(routes []proxy.Route) (common proxy.Route) {
	for i, r := range routes {
		if i == 0 {
			common.Profile = r.Profile
		} else if profileName(r.Profile) != profileName(common.Profile) {
			common.Profile = resume.Profile{}
		}
		common.NoReplay = common.NoReplay || r.NoReplay
		common.NoResume = common.NoResume || r.NoResume
	}
	return common
}

// profileName returns the name that [resume.NewProfile] accepts for p, or "".
func profileName(p resume.Profile) string {
	if p.Coupled && p.Name == "vllm" { // the caller would ask the model for streams
		return ""
	}
	p.Counted = false
	p.Coupled = false
	p.OmitsPrompt = false
	for _, name := range resume.Names() {
		if named, _ := resume.NewProfile(name); named == p {
			return name
		}
	}
	return ""
}
