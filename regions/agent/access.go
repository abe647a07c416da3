package agent

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/cors"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

// access is the access policy in effect: the configured one, with the operators' changes. It is immutable.
type access struct {
	policy  gateway.Policy
	report  core.Access
	offered []core.ModelName // empty offers all

	configuredKeys   *keyring.Ring
	configuredRoutes []names.Route
	configuredBook   budget.Book
	configuredOffers []core.ModelName
	ownRules         names.Rules
	filesDigest      uint64 // of those two
	digest           uint64 // of the configured API keys and issuers; never 0
	issuersDigest    uint64
	subjectClaims    map[string]string // by issuer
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
			TrustedProxies: o.TrustedProxies, ExtraPaths: o.ExtraPaths, Controls: o.Controls, ServesKeyless: o.ServesKeyless,
			Tokens: a.tokens, Origins: o.Origins, HasIssuers: len(o.Issuers) > 0,
			ShareResponses: o.ShareResponses, ShareCaches: o.ShareCaches, ShareSequences: o.ShareSequences,
		},
		configuredKeys: o.Keys, configuredRoutes: o.Routes, ownRules: o.OwnRules,
		configuredBook: o.Book, configuredOffers: o.OfferedModels, filesDigest: o.filesDigest(),
		subjectClaims: o.subjectClaims(),
		digest:        o.accessDigest(), issuersDigest: (&Options{Issuers: o.Issuers}).accessDigest(), audiencesDigest: o.audiencesDigest(),
		grantTeams: o.grantTeams(),
	}
	if a.gossip != nil {
		x.policy.KeysPending = a.keysPending(x)
		set, _ := a.gossip.ChangeSet()
		a.fleetAccess.advance(set, a.log)
	} else if o.Changes != nil {
		a.fleetAccess = newFleetAccess() // the set is read anew, and does not follow from the last one
		a.fleetAccess.advance(o.Changes, a.log)
		a.fleetAccess.applied = new(changeset.Set) // no peer asks for the signed form, which is most of its memory
	}
	x.policy.Keys = o.Keys.With(withoutLapsed(a.fleetAccess.keys, o.Keys))
	a.fleetAccess.complete(x)
	a.fleetAccess.logOverridden(o.Keys, o.Routes, a.log)
	return x
}

// refusesAll reports whether the policy requires a key, and has neither an issuer nor an active key.
func (x *access) refusesAll(now time.Time) bool {
	keys := x.policy.Keys
	if keys == nil || x.policy.HasIssuers || x.policy.KeysPending {
		return false
	}
	for id := range keys.IDs() {
		if k := keys.Named(id); !k.Disabled && !k.Expired(now) {
			return false
		}
	}
	return true
}

// setAccess puts x into effect. The gateway gets it first, so that no status reports a revocation too early.
func (a *Agent) setAccess(x *access) {
	a.gateway.SetPolicy(x.policy)
	if old := a.access.Swap(x); !slices.Equal(old.offered, x.offered) {
		a.podsMu.Lock()
		defer a.podsMu.Unlock()
		a.applyLocked(a.catalog.Load().configured)
	}
}

// allowedModels returns the models that are in both lists, each of which allows all if it is empty. It returns nil for all.
func allowedModels(own, offered []core.ModelName) []core.ModelName {
	switch {
	case len(own)+len(offered) == 0:
		return nil
	case len(own) == 0:
		return offered
	case len(offered) == 0:
		return own
	default:
		return slices.DeleteFunc(slices.Clone(own), func(m core.ModelName) bool { return !slices.Contains(offered, m) })
	}
}

// filesDigest hashes the configured teams, prices and offered models. It is 0 if there are none.
func (o *Options) filesDigest() uint64 {
	if len(o.Book.Teams)+len(o.Book.Prices)+len(o.OfferedModels) == 0 {
		return 0
	}
	return xxhash.Sum64String(fmt.Sprint(o.Book.Teams, o.Book.Prices, o.OfferedModels)) // fmt sorts the keys
}

// accessReport returns the status's description of the keys and routes in x.
func (a *Agent) accessReport(x *access) core.Access {
	report := x.report
	report.Unsaved = a.gossip != nil && a.gossip.ChangesUnsaved()
	return report
}

// subjectClaims returns the claim that identifies the callers of each issuer, or "" for the default.
func (o *Options) subjectClaims() map[string]string {
	claims := map[string]string{}
	for _, i := range o.Issuers {
		claims[i.Name] = i.SubjectClaim
	}
	return claims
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

// audiencesDigest is separate from accessDigest, which must match that of the previous release in the same fleet.
func (o *Options) audiencesDigest() uint64 {
	byIssuer := map[string][]string{}
	for _, i := range o.Issuers {
		byIssuer[i.Name] = slices.Sorted(slices.Values(i.Audiences))
	}
	return max(1, xxhash.Sum64String(fmt.Sprintf("%q", byIssuer))) // fmt sorts the keys
}
