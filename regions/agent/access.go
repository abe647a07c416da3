package agent

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/roster"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/cors"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/gateway/modelroute"
)

// access is the access policy in effect: the configured one, with the operators' changes. It is immutable.
type access struct {
	policy gateway.Policy
	report regions.Access

	configuredKeys   *keyring.Ring
	configuredRoutes []modelroute.Route
	digest           uint64 // of the configured API keys and issuers; never 0
	issuersDigest    uint64
	grantTeams       []string
	audiencesDigest  uint64
}

// checkAccess validates the issuers, origins and model routes.
func (o *Options) checkAccess() error {
	var errs []error
	if len(o.Issuers) > 0 && o.Keys == nil {
		errs = append(errs, errors.New("issuers need Keys to be set, if only to an empty ring"))
	}
	for _, i := range o.Issuers {
		_, err := i.Validate()
		errs = append(errs, err)
	}
	for _, origin := range o.Origins {
		errs = append(errs, cors.Check(origin))
	}
	for _, r := range o.Routes {
		if err := r.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("route %q: %w", r.Name, err))
		}
	}
	return errors.Join(errs...)
}

// newAccess starts using the issuers of o, and returns its policy with the operators' changes.
func (a *Agent) newAccess(o *Options) *access {
	a.tokens.Set(o.Issuers, o.IssuerCache)
	x := &access{
		policy: gateway.Policy{
			TrustedProxies: o.TrustedProxies, ExtraPaths: o.ExtraPaths, Controls: o.Controls,
			Tokens: a.tokens, Origins: o.Origins, ShareResponses: o.ShareResponses, Book: o.Book,
		},
		configuredKeys: o.Keys, configuredRoutes: o.Routes,
		digest: o.accessDigest(), issuersDigest: (&Options{Issuers: o.Issuers}).accessDigest(), audiencesDigest: o.audiencesDigest(),
		grantTeams: o.grantTeams(),
	}
	if a.gossip != nil {
		x.policy.KeysPending = a.keysPending(x)
		set, _ := a.gossip.ChangeSet()
		a.fleetAccess.advance(set, a.log)
		x.policy.Book = a.fleetAccess.book
	}
	x.policy.Keys = o.Keys.With(withoutLapsed(a.fleetAccess.keys, o.Keys))
	a.fleetAccess.complete(x)
	a.fleetAccess.logOverridden(o.Keys, o.Routes, a.log)
	return x
}

// setAccess puts x into effect. The gateway gets it first, so that no status reports a revocation too early.
func (a *Agent) setAccess(x *access) {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	a.setPolicyLocked(x)
	a.access.Store(x)
}

// accessReport returns the status's description of the keys and routes in x.
func (a *Agent) accessReport(x *access) regions.Access {
	report := x.report
	report.Unsaved = a.gossip != nil && a.gossip.ChangesUnsaved()
	return report
}

// routes returns the policy's routes, and one for each synonym that none of them claims.
func (x *access) routes(synonyms map[regions.ModelName]regions.ModelName) []modelroute.Route {
	routes := slices.Clone(x.policy.Routes)
	for _, name := range slices.Sorted(maps.Keys(synonyms)) {
		if !slices.ContainsFunc(x.policy.Routes, func(r modelroute.Route) bool { return r.Name == name }) {
			routes = append(routes, modelroute.Route{Name: name, Targets: []modelroute.Target{{Model: synonyms[name], Weight: 1}}, Synonym: true})
		}
	}
	return routes
}

// setPolicyLocked gives the gateway an access policy and the current synonyms.
func (a *Agent) setPolicyLocked(x *access) {
	p := x.policy
	p.Routes = x.routes(a.catalog.Load().Synonyms)
	a.gateway.SetPolicy(p)
}

// grantTeams returns the teams that the issuers' grants name.
func (o *Options) grantTeams() (teams []string) {
	for _, i := range o.Issuers {
		for _, g := range i.Grants {
			if team := g.Key.Team; team != "" && !slices.Contains(teams, team) {
				teams = append(teams, team)
			}
		}
	}
	return teams
}

// accessDigest hashes the settings that decide who may send requests. It leaves out where an issuer's
// keys are fetched from, which may differ between regions.
func (o *Options) accessDigest() uint64 {
	parts := []string{strconv.FormatUint(o.Keys.Digest(), 16)}
	for _, i := range o.Issuers {
		text := fmt.Sprintf("%q %q %q %q", i.Name, i.URL, i.Audience, cmp.Or(i.SubjectClaim, "sub"))
		for _, g := range i.Grants {
			text += fmt.Sprintf(" %q %q %x", g.Claim, g.Value, g.Key.Digest())
		}
		parts = append(parts, text)
	}
	slices.Sort(parts[1:])
	return max(1, xxhash.Sum64String(fmt.Sprint(parts)))
}

// audiencesDigest is separate from accessDigest, which must match that of older releases in the same fleet.
func (o *Options) audiencesDigest() uint64 {
	byIssuer := map[string][]string{}
	for _, i := range o.Issuers {
		byIssuer[i.Name] = slices.Sorted(slices.Values(i.Audiences))
	}
	return max(1, xxhash.Sum64String(fmt.Sprintf("%q", byIssuer))) // fmt sorts the keys
}

// withRoutes adds a status for each route, so that directors give it a DNS name and redirect its requests.
// As for a LoRA adapter, the status describes the pods of another model and reports no requests of its own.
// If a route is named after a model, the model keeps its own status while it has pods or is the main target.
func withRoutes(routes []modelroute.Route, models []regions.ModelStatus, adapters *adapterStatuses) []regions.ModelStatus {
	if len(routes) == 0 {
		return models
	}
	find := func(name regions.ModelName) *regions.ModelStatus {
		adapter, _ := adapters.find(name)
		return cmp.Or(roster.FindEntry(models, name), adapter)
	}
	out := slices.Clone(models)
	for _, r := range routes {
		base, namesake := mainTarget(&r, find), find(r.Name)
		served := namesake != nil && namesake.Pods.Taking() > 0
		if base == nil || base.Name == r.Name || served {
			continue
		}
		status := regions.ModelStatus{
			Name: r.Name, Host: r.Host, Fingerprint: base.Fingerprint, Pods: base.Pods, Slots: base.Slots, SlotsSource: base.SlotsSource,
			PoolID: base.PoolID, Wait: base.Wait, TTFT: base.TTFT, Residence: base.Residence,
			Failing: base.Failing, Curve: base.Curve, UsualTTFT: base.UsualTTFT, AliasOf: base.Name,
		}
		if namesake != nil {
			status.Host = namesake.Host
		}
		if replaced := roster.FindEntry(out[:len(models)], r.Name); replaced != nil {
			*replaced = status
		} else {
			out = append(out, status)
		}
	}
	roster.SortEntries(out)
	return out
}

// mainTarget returns the status of the target with the highest weight, or nil if the region lists no target.
// The fallback does not count, so that directors prefer the regions that can serve the route without it.
func mainTarget(r *modelroute.Route, find func(regions.ModelName) *regions.ModelStatus) (best *regions.ModelStatus) {
	weight := 0
	for _, t := range r.Targets {
		if m := find(t.Model); m != nil && t.Weight > weight {
			best, weight = m, t.Weight
		}
	}
	return best
}
