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
	"github.com/rhumb-lb/rhumb/internal/budget"
	"github.com/rhumb-lb/rhumb/internal/names"
	"github.com/rhumb-lb/rhumb/internal/trouble"
	"github.com/rhumb-lb/rhumb/internal/wakeup"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/quota"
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
	warnings []string
}

// takeSurvey fails unless every daemon can apply teams, prices and monthly limits. Releases that report no version cannot.
func takeSurvey(ctx context.Context, s Store) (*survey, error) {
	book, bookErr := readBook(ctx, s) // this also waits for a director that is starting
	v := &survey{book: book, onlyKeys: errors.Is(bookErr, ErrOnlyKeys)}
	if v.onlyKeys {
		bookErr = nil
	}
	o, err := awaitVersions(ctx, s)
	if errors.Is(err, ErrNoGateway) {
		return v, bookErr
	} else if err != nil {
		// The cause is not wrapped, because an agent's 404 would be taken for that of a daemon without changes.
		return nil, cmp.Or(bookErr, errors.New("nothing was changed, because the members' releases could not be checked: "+err.Error()))
	}
	v.overview = o
	table, _ := ReadNames(ctx, s.Fetch) // it only refines warnings, and is empty after an error
	v.names = *table
	older, down := withoutVersion(o)
	// Once teams or prices are in use, an outage must not keep an operator from changing them.
	isFirstUse := len(book.Teams)+len(book.Prices) == 0
	switch {
	case len(older) > 0:
		return nil, fmt.Errorf("nothing was changed, because teams, prices and monthly limits need a later release than 0.4.0; upgrade and restart %s", strings.Join(older, ", "))
	case len(down) > 0 && isFirstUse:
		return nil, fmt.Errorf("nothing was changed, because these members are down, and may run release 0.4.0 or earlier: %s; start or retire them", strings.Join(down, ", "))
	case len(down) > 0:
		v.warnings = []string{"these members are down, and must return with a later release than 0.4.0: " + strings.Join(down, ", ")}
	}
	return v, bookErr
}

// awaitVersions returns the overview once all running members have reported a version, or have had the time to.
func awaitVersions(ctx context.Context, s Store) (*adminapi.Overview, error) {
	for end := time.Now().Add(reportWait); ; {
		o := new(adminapi.Overview)
		if err := s.Fetch(ctx, overviewPath, o); err != nil {
			return nil, err
		}
		if older, _ := withoutVersion(o); len(older) == 0 || len(o.Members) == 0 || time.Now().After(end) {
			return o, nil
		}
		if !wakeup.Sleep(ctx, time.Second/2) {
			return nil, ctx.Err()
		}
	}
}

// withoutVersion names the members that have reported no version. It omits agents that others have replaced.
func withoutVersion(o *adminapi.Overview) (running, down []string) {
	switch {
	case len(o.Members) == 0 && o.Standalone:
		return []string{"the running gateway"}, nil
	case len(o.Members) == 0:
		return []string{o.Director}, nil
	}
	for _, m := range o.Members {
		replaces := func(other trouble.Member) bool {
			return m.Role == "agent" && other.Role == "agent" && other.Region == m.Region && !other.Down
		}
		switch {
		case m.Version != "":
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
		_, priced := v.names.PriceOf(&v.book, provider, cmp.Or(regions.ModelName(v.overview.Aliases[model]), asked), asked)
		if !priced && v.names.RightsOf(k.Allows).MaySend(asked) {
			lacking[model] = true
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
	return []string{"under a budget, these models get 403 until they have a price: " + someOf(slices.Sorted(maps.Keys(lacking))) + remedy}
}

// someOf lists the first names, and counts the rest.
func someOf(names []string) string {
	const shown = 20
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}

// countingNotes says from when each monthly limit that has been set or changed counts.
func countingNotes(before, after quota.Limits, now time.Time) (notes []string) {
	now = now.UTC()
	reopens := time.Date(now.Year(), now.Month()+1, 1, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
	note := func(limit string, before, after int64) {
		switch {
		case after == 0, after == before:
		case before == 0:
			notes = append(notes, fmt.Sprintf("%s counts from now, %s, on top of any count from an earlier limit this month, and starts again on %s",
				limit, now.Format("2006-01-02 15:04 MST"), reopens))
		default:
			notes = append(notes, fmt.Sprintf("%s keeps this month's count, and starts again on %s", limit, reopens))
		}
	}
	note(fmt.Sprintf("the budget of %v", after.Budget), int64(before.Budget), int64(after.Budget))
	note(fmt.Sprintf("the limit of %d tokens a month", after.TokensPerMonth), before.TokensPerMonth, after.TokensPerMonth)
	return notes
}

// CheckBudgets returns an error unless the teams of new keys exist, and all daemons can apply those and their monthly
// limits.
func CheckBudgets(ctx context.Context, s Store, keys ...keyring.Key) (warnings []string, err error) {
	usesBudgets := func(k keyring.Key) bool { return k.Team != "" || k.Limits.Budget != 0 || k.Limits.TokensPerMonth != 0 }
	if !slices.ContainsFunc(keys, usesBudgets) {
		return nil, nil
	}
	v, err := takeSurvey(ctx, s)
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
		if k.Limits.Budget != 0 || team.Limits.Budget != 0 {
			warnings = append(warnings, v.unpriced(&k)...)
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings), nil
}
