package config

import (
	"cmp"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
)

// defaultFallbackWait is long enough for a short burst to clear, and short enough that a user keeps waiting.
const defaultFallbackWait = 2 * time.Second

var splitUnits = map[string]names.Unit{
	"conversation": names.ByConversation, "request": names.ByRequest, "key": names.ByKey,
}

// applyAccess puts the issuers, origins and model routes into an agent's options.
func (c *Config) applyAccess(o *agent.Options) {
	auth := &c.Agent.Auth
	o.Origins, o.IssuerCache, o.ShareResponses = c.CORSOrigins, auth.IssuerCache, auth.ShareResponses
	o.ShareCaches = auth.ShareCaches
	o.ShareSequences = auth.ShareSequences
	for _, name := range c.Agent.AllowControls {
		o.Controls = append(o.Controls, strings.ToLower(name))
	}
	for _, i := range auth.Issuers {
		o.Issuers = append(o.Issuers, i.options())
	}
	for _, r := range c.Agent.Routes {
		o.Routes = append(o.Routes, r.Options())
	}
}

func (i *Issuer) options() issuer.Issuer {
	o := issuer.Issuer{Name: i.Name, URL: i.URL, Audience: i.Audience, Audiences: i.Audiences, KeysURL: i.JWKSURL, SubjectClaim: i.SubjectClaim}
	for _, g := range i.Grants {
		key := keyring.Key{Team: g.Team, Geographies: g.Geographies, Providers: g.Providers, Rate: g.Rate, Burst: g.Burst, Limits: g.Limits.Quota()}
		key.Class, _ = core.ParseClass(g.Priority) // normal if empty; the checker rejects other values
		key.Models = strict.Names[core.ModelName](g.Models)
		key.Regions = strict.Names[core.RegionID](g.Regions)
		o.Grants = append(o.Grants, issuer.Grant{Claim: g.Claim, Value: g.Value, Key: key})
	}
	return o
}

// Options returns the route in the form that the gateway applies.
func (r *Route) Options() names.Route {
	o := names.Route{
		Name: core.ModelName(r.Name), Host: r.Host, SplitBy: splitUnits[r.SplitBy], SameModel: r.SameModel,
		Fallback: core.ModelName(r.Fallback), FallbackWait: cmp.Or(r.FallbackWait, defaultFallbackWait),
	}
	for _, t := range r.Split {
		o.Targets = append(o.Targets, names.Target{Model: core.ModelName(t.Model), Version: t.Version, Weight: t.Weight})
	}
	if len(r.Split) == 0 {
		o.Targets = []names.Target{{Model: core.ModelName(cmp.Or(r.Model, r.Name)), Weight: 1}}
	}
	return o
}
