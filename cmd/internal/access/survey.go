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
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

const overviewPath = "/api/v1/overview"

// survey is what a change to teams, prices or monthly limits depends on.
type survey struct {
	book     budget.Book // the signed teams and prices over those of file
	file     budget.Book
	fileErr  error
	onlyKeys bool               // the book is not known
	overview *adminapi.Overview // nil if no gateway can be asked
	names    names.Table
	namesErr error
}

// takeSurvey reads the teams, prices and models. It fails beside a member that reports no release, because one that never
// does would confirm a team or price and ignore it.
func takeSurvey(ctx context.Context, s Store) (*survey, error) {
	book, bookErr := readBook(ctx, s) // this also waits for a director that is starting
	v := &survey{book: book, onlyKeys: errors.Is(bookErr, ErrOnlyKeys)}
	if v.onlyKeys {
		bookErr = nil
	}
	o, members, err := awaitReports(ctx, s.Fetch, reportWait)
	switch {
	case err != nil && !errors.Is(err, ErrNoGateway):
		// The cause is not wrapped, because an agent's 404 would be taken for that of a daemon without changes.
		return nil, cmp.Or(bookErr, fmt.Errorf("%w: %s", ErrUnchecked, err.Error()))
	case len(members.silent) > 0:
		return nil, refusal("no release was reported by " + SomeOf(members.silent) + ", so upgrade, reconnect or stop each")
	}
	v.overview = o
	v.file, v.fileErr = s.FileBook(ctx)
	v.book = book.Over(&v.file)
	v.readNames(ctx, s)
	return v, bookErr
}

// readNames reads the models and the operators' routes. After an error it leaves them out, and sets namesErr.
func (v *survey) readNames(ctx context.Context, s Store) {
	table, tableErr := ReadNames(ctx, s.Fetch)
	routes, routesErr := s.Records(ctx, changeset.Route)
	v.names = *table.WithRoutes(routes.Routes())
	v.namesErr = cmp.Or(tableErr, routesErr)
}

// readBook returns the teams and prices as a gateway has them.
func readBook(ctx context.Context, s Store) (book budget.Book, err error) {
	for _, kind := range []string{budget.TeamKind, budget.PriceKind} {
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
		asked := core.ModelName(model)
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

// CheckBudgets returns an error unless the teams of new keys exist, and warns of the models that their budgets exclude.
func CheckBudgets(ctx context.Context, s Store, keys ...keyring.Key) (warnings []string, err error) {
	hasBudget := func(k keyring.Key) bool { return k.Limits.Budget != 0 || k.UserLimits.Budget != 0 }
	if !slices.ContainsFunc(keys, func(k keyring.Key) bool { return k.Team != "" || k.Limits.TokensPerMonth != 0 || hasBudget(k) }) {
		return nil, nil
	}
	v, err := takeSurvey(ctx, s)
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		team, exists := v.book.Teams[k.Team]
		switch {
		case k.Team == "", exists:
		case v.fileErr != nil:
			return nil, v.fileErr
		case v.onlyKeys:
			warnings = append(warnings, fmt.Sprintf("gateways refuse the key unless they have the team %s, which cannot be checked here", k.Team))
		default:
			return nil, Invalid(noSuchTeam(k.Team, slices.Sorted(maps.Keys(v.book.Teams))))
		}
		if hasBudget(k) || team.Limits.Budget != 0 {
			warnings = append(warnings, v.unpriced(&k)...)
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings), nil
}
