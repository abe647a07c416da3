package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	overviewPath = "/api/v1/overview"
	// reportWait is how long members may take to report their versions to a director that has just started.
	reportWait = 7 * time.Second
)

// survey is what a change to teams, prices or monthly limits depends on.
type survey struct {
	book     budget.Book
	onlyKeys bool               // the book is not known
	overview *adminapi.Overview // nil if no gateway can be asked
	names    names.Table
	namesErr error
	warnings []string
}

// feature is something that earlier releases cannot apply.
type feature struct {
	name        string
	lastWithout string // release
	isIn        func(diagnostics.Report) bool
	// outlastsOutage lets operators go on using it while members of unknown releases are down.
	outlastsOutage bool
}

var (
	hasBudgets     = feature{name: "teams, prices and monthly limits", lastWithout: "0.4.0", isIn: hasVersion, outlastsOutage: true}
	correctsPrices = feature{name: "corrections of prices", lastWithout: "0.5.0", isIn: func(r diagnostics.Report) bool { return r.CorrectsPrices }}
	namesUsers     = feature{name: "keys that name their users", lastWithout: "0.6.0", isIn: func(r diagnostics.Report) bool { return r.NamesUsers }}
	importsTokens  = feature{name: "keys with a sha256", lastWithout: "0.6.0", isIn: namesUsers.isIn} // one release added both
)

func hasVersion(r diagnostics.Report) bool { return r.Version != "" }

// takeSurvey fails unless every daemon can apply teams, prices and monthly limits.
func takeSurvey(ctx context.Context, s Store) (*survey, error) { return surveyFor(ctx, s, hasBudgets) }

// surveyFor fails unless every daemon has a feature.
func surveyFor(ctx context.Context, s Store, needed feature) (*survey, error) {
	book, bookErr := readBook(ctx, s) // this also waits for a director that is starting
	v := &survey{book: book, onlyKeys: errors.Is(bookErr, ErrOnlyKeys)}
	if v.onlyKeys {
		bookErr = nil
	}
	o, err := awaitVersions(ctx, s)
	if errors.Is(err, ErrNoGateway) {
		v.readNames(ctx, s)
		return v, bookErr
	} else if err != nil {
		// The cause is not wrapped, because an agent's 404 would be taken for that of a daemon without changes.
		return nil, cmp.Or(bookErr, errors.New("nothing was changed, because the members' releases could not be checked: "+err.Error()))
	}
	v.overview = o
	v.readNames(ctx, s)
	older, down := membersWithout(o, needed.isIn)
	// Once teams or prices are in use, an outage must not keep an operator from changing them.
	mayBeDown := needed.outlastsOutage && len(book.Teams)+len(book.Prices) > 0
	switch {
	case len(older) > 0:
		return nil, fmt.Errorf("nothing was changed, because %s need a later release than %s; upgrade and restart %s", needed.name, needed.lastWithout, strings.Join(older, ", "))
	case len(down) > 0 && !mayBeDown:
		return nil, fmt.Errorf("nothing was changed, because these members are down, and may run release %s or earlier: %s; start or retire them", needed.lastWithout, strings.Join(down, ", "))
	case len(down) > 0:
		v.warnings = []string{"these members are down, and must return with a later release than " + needed.lastWithout + ": " + strings.Join(down, ", ")}
	}
	return v, bookErr
}

// readNames reads the models and the operators' routes. After an error it leaves them out, and sets namesErr.
func (v *survey) readNames(ctx context.Context, s Store) {
	table, tableErr := ReadNames(ctx, s.Fetch)
	routes, routesErr := s.Records(ctx, gossip.RouteChange)
	v.names = *table.WithRoutes(routes.Routes())
	v.namesErr = cmp.Or(tableErr, routesErr)
}

// awaitVersions returns the overview once all running members have reported a version, or have had the time to.
func awaitVersions(ctx context.Context, s Store) (*adminapi.Overview, error) {
	for end := time.Now().Add(reportWait); ; {
		o := new(adminapi.Overview)
		if err := s.Fetch(ctx, overviewPath, o); err != nil {
			return nil, err
		}
		if older, _ := membersWithout(o, hasVersion); len(older) == 0 || len(o.Members) == 0 || time.Now().After(end) {
			return o, nil
		}
		if !wakeup.Sleep(ctx, time.Second/2) {
			return nil, ctx.Err()
		}
	}
}

// membersWithout names the members whose reports lack a feature. It omits agents that others have replaced.
func membersWithout(o *adminapi.Overview, has func(diagnostics.Report) bool) (running, down []string) {
	switch {
	case len(o.Members) == 0 && o.Standalone:
		return []string{"the running gateway"}, nil
	case len(o.Members) == 0:
		return []string{o.Director}, nil
	}
	for _, m := range o.Members {
		replaces := func(other diagnostics.Member) bool {
			return m.Role == "agent" && other.Role == "agent" && other.Region == m.Region && !other.Down
		}
		switch {
		case has(m.Report):
		case o.Standalone:
			running = append(running, "the running gateway")
		case m.Name == o.Director: // it drops what it does not know from the reports of the others
			return []string{m.Name}, nil
		case !m.Down:
			running = append(running, m.Name)
		case !slices.ContainsFunc(o.Members, replaces):
			down = append(down, m.Name)
		}
	}
	return running, down
}

// readBook returns the teams and prices as a gateway has them.
func readBook(ctx context.Context, s Store) (book budget.Book, err error) {
	for _, kind := range []string{gossip.TeamChange, gossip.PriceChange} {
		all, err := s.Records(ctx, kind)
		if err != nil {
			return book, err
		}
		for _, c := range all {
			readInto(&book, c)
		}
	}
	return book, nil
}

// unpriced warns of the models that a key, or any key if it is nil, cannot use under a budget.
func (v *survey) unpriced(k *keyring.Key) []string {
	const remedy = "; set one, even 0, with rhumb prices set"
	if v.overview == nil {
		return []string{"no running gateway can list the models; under a budget, any without a price gets 403" + remedy}
	}
	lacking := map[string]bool{}
	check := func(model, provider string) {
		asked := regions.ModelName(model)
		for _, target := range v.targetsOf(asked) {
			_, priced := v.names.PriceOf(&v.book, provider, target, asked)
			if !priced && v.names.RightsOf(k.Allows).MaySend(asked) {
				lacking[model] = true
			}
		}
	}
	for _, r := range v.overview.Regions {
		for _, m := range r.Models {
			check(m.Name, "")
		}
	}
	for _, e := range v.names.Entries() { // the overview omits most adapters and idle models
		check(string(e.Name), "")
	}
	for _, hosted := range v.overview.Providers {
		check(hosted.Model, hosted.Provider)
	}
	if len(lacking) == 0 {
		return nil
	}
	return []string{"under a budget, these models get 403 until they have a price: " + SomeOf(slices.Sorted(maps.Keys(lacking))) + remedy}
}

// SomeOf lists the first names, and counts the rest.
func SomeOf[Name ~string](names []Name) string {
	const most = 20
	var shown []string
	for _, name := range names[:min(len(names), most)] {
		shown = append(shown, string(name))
	}
	if len(names) <= most {
		return strings.Join(shown, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(shown, ", "), len(names)-most)
}

// countingNotes gives the period of each monthly limit that has been set or changed.
func countingNotes(before, after quota.Limits, now time.Time) (notes []string) {
	now = now.UTC()
	reopens := time.Date(now.Year(), now.Month()+1, 1, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
	note := func(limit string, before, after int64) {
		if after != 0 && after != before {
			notes = append(notes, fmt.Sprintf("%s includes this month's use so far, and starts again on %s", limit, reopens))
		}
	}
	note(fmt.Sprintf("the budget of %v", after.Budget), int64(before.Budget), int64(after.Budget))
	note(fmt.Sprintf("the limit of %d tokens a month", after.TokensPerMonth), before.TokensPerMonth, after.TokensPerMonth)
	return notes
}

// CheckBudgets returns an error unless the teams of new keys exist, and all daemons can apply those, their monthly
// limits, imported tokens and settings for users.
func CheckBudgets(ctx context.Context, s Store, keys ...keyring.Key) (warnings []string, err error) {
	usesBudgets := func(k keyring.Key) bool { return k.Team != "" || k.Limits.Budget != 0 || k.Limits.TokensPerMonth != 0 }
	hasUsers := func(k keyring.Key) bool { return k.UserFrom != "" }
	hasUserBudget := func(k keyring.Key) bool { return k.UserLimits.Budget != 0 }
	isImported := func(k keyring.Key) bool { return k.Imported || k.Previous.Imported }
	var needed feature
	switch {
	case slices.ContainsFunc(keys, isImported):
		needed = importsTokens
	case slices.ContainsFunc(keys, hasUsers):
		needed = namesUsers
	case slices.ContainsFunc(keys, usesBudgets), slices.ContainsFunc(keys, hasUserBudget):
		needed = hasBudgets
	default:
		return nil, nil
	}
	v, err := surveyFor(ctx, s, needed)
	if err != nil {
		return nil, err
	}
	warnings = v.warnings
	for _, k := range keys {
		team, exists := v.book.Teams[k.Team]
		switch {
		case k.Team == "", exists:
		case v.onlyKeys:
			warnings = append(warnings, fmt.Sprintf("gateways refuse the key unless they have the team %s, which cannot be checked here", k.Team))
		default:
			return nil, Invalid(noSuchTeam(k.Team, slices.Sorted(maps.Keys(v.book.Teams))))
		}
		if k.Limits.Budget != 0 || team.Limits.Budget != 0 || hasUserBudget(k) {
			warnings = append(warnings, v.unpriced(&k)...)
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings), nil
}
