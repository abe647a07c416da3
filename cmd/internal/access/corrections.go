package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// CorrectionPlan is a correction of a price that has been checked, and not yet made.
type CorrectionPlan struct {
	totals.Preview
	// IsRepeat means that the same correction is in effect already.
	IsRepeat bool

	store      Store
	correction budget.Correction
	known      budget.Corrections
	// savedTotals is read if no gateway runs. It is empty if there are none.
	savedTotals string
}

// PlanCorrection finds out what a price changes if it applies from a past day on. It fails unless the stored
// totals allow that. savedTotals is the path of the totals of a gateway that may be stopped, or "".
func PlanCorrection(ctx context.Context, s Store, item budget.Item, price budget.Price, since time.Time, savedTotals string) (*CorrectionPlan, error) {
	if err := cmp.Or(item.Validate(), price.Validate()); err != nil {
		return nil, Invalid(err)
	}
	v, err := takeSurvey(ctx, s)
	if err != nil {
		return nil, err
	}
	records, err := s.Records(ctx, budget.CorrectionKind)
	if err != nil {
		return nil, err
	}
	for _, c := range records {
		readInto(&v.book, c)
	}
	p := &CorrectionPlan{store: s, known: budget.CorrectionsOf(&v.book), savedTotals: savedTotals}
	p.correction = p.known.Next(item, price, since, time.Now())
	old, hadPrice := v.book.Prices[item]
	delete(v.book.Prices, item) // it is wrong, and so no measure for the new one
	doubts := v.setPrice(ctx, s, item, price)
	if err := p.compare(ctx, v); err != nil {
		return nil, fmt.Errorf("nothing was changed, because %w", err)
	}
	last := p.known.Latest(item)
	isSame := hadPrice && old == price && last.Price == price && last.Since == p.correction.Since
	p.IsRepeat = isSame && len(p.Changes) == 0 && !setSince(ctx, s, item, records[last.Name()].At)
	p.Warnings = slices.Concat(p.Warnings, doubts, p.budgetWarnings(ctx))
	return p, nil
}

// setSince reports whether an item's price may have been set after the given time.
func setSince(ctx context.Context, s Store, item budget.Item, t time.Time) bool {
	prices, err := s.Records(ctx, budget.PriceKind)
	return err != nil || prices[item.String()].At.After(t)
}

// compare sets the plan's preview. The first one tells which models of older usage the correction must name.
func (p *CorrectionPlan) compare(ctx context.Context, v *survey) (err error) {
	c := &p.correction
	v.cover(c, []core.ModelName{v.names.Canonical(c.Item.Model)})
	p.Preview, err = p.preview(ctx)
	if err == nil && len(p.OlderModels) > 0 {
		v.cover(c, p.OlderModels)
		p.Preview, err = p.preview(ctx)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the totals could not be read: %w", err)
	case p.Obstacle != "":
		return errors.New(p.Obstacle)
	case len(p.OlderModels) > 0 && v.namesErr != nil:
		return fmt.Errorf("the models could not be listed: %w", v.namesErr)
	case len(p.OlderModels) > 0 && v.overview == nil:
		return errors.New("only a running gateway knows which prices apply to the usage of release 0.5.0 or earlier; start it")
	}
	return nil
}

// cover adds those of the models that have the correction's price to its lists.
func (v *survey) cover(c *budget.Correction, models []core.ModelName) {
	targets := v.targetsOf(c.Item.Model)
	for _, model := range models {
		switch {
		case slices.Contains(c.Models, model):
		case v.applies(c.Item, model, ""):
			c.Models = append(c.Models, model)
		case slices.Contains(targets, model) && v.applies(c.Item, model, c.Item.Model):
			c.Targets = append(c.Targets, model)
		}
	}
}

func (p *CorrectionPlan) preview(ctx context.Context) (preview totals.Preview, err error) {
	text, _ := json.Marshal(p.correction) // has only plain values
	err = p.store.Fetch(ctx, totals.PreviewPath+"?correction="+url.QueryEscape(string(text)), &preview)
	if !errors.Is(err, ErrNoGateway) {
		return preview, err
	}
	saved := totals.New("", time.Now)
	if p.savedTotals != "" {
		saved, err = totals.Inspect(time.Now, p.savedTotals)
		if err != nil {
			return preview, err
		}
	}
	saved.SetTerms(budget.Terms{Corrections: p.known})
	return totals.PreviewOf(saved, p.correction, time.Now()), nil
}

// budgetWarnings names the teams whose budgets the correction may use up, or cannot lower.
func (p *CorrectionPlan) budgetWarnings(ctx context.Context) (warnings []string) {
	rise := map[string]int64{}
	for _, change := range p.Changes {
		if strings.HasPrefix(p.correction.Made, change.Month) {
			rise[change.Team] = int64(change.After - change.Before)
		}
	}
	for _, team := range readLimits(ctx, p.store, "").Teams {
		for _, l := range team.Limits {
			switch by := rise[team.Team]; {
			case l.Name != "budget":
			case by > 0 && by >= l.Limit-l.Used:
				warnings = append(warnings, fmt.Sprintf("the team %s has used %v of its budget of %v; with up to %v more, its keys may be refused",
					team.Team, usage.Money(l.Used), usage.Money(l.Limit), usage.Money(by)))
			case by < 0 && l.Used >= int64(budget.MaxCounted):
				warnings = append(warnings, fmt.Sprintf("the count of the team %s has reached %v, and cannot be lowered; remove its budget for this month", team.Team, budget.MaxCounted))
			}
		}
	}
	return warnings
}

// Apply sets the price and then adds the correction, so that an agent that knows the latter no longer uses the old price.
func (p *CorrectionPlan) Apply(ctx context.Context) (Receipt, error) {
	c := p.correction
	if p.IsRepeat { // saving it again finds out where it is in effect
		c = p.known.Latest(c.Item)
	}
	if _, err := p.store.Change(ctx, budget.PriceKind, c.Item.String(), func(*changeset.Change) (any, error) { return c.Price, nil }); err != nil {
		return Receipt{}, err
	}
	r, err := p.store.Change(ctx, budget.CorrectionKind, c.Name(), func(*changeset.Change) (any, error) { return c, nil })
	if err != nil {
		return Receipt{}, fmt.Errorf("the price applies from now on, but the past is not corrected; repeat the command: %w", err)
	}
	if _, err := p.preview(ctx); err != nil { // this waits for the budgets
		r.Unconfirmed = errors.Join(r.Unconfirmed, fmt.Errorf("the correction stands, but budgets may not include it yet; see rhumb status limits: %w", err))
	}
	if r.Delivery != nil {
		wakeup.Sleep(ctx, countsDelay)
	}
	if spent := budget.Spent(readLimits(ctx, p.store, "")); len(spent) > 0 {
		r.Warnings = append(r.Warnings, fmt.Sprintf(spentWarning, SomeOf(spent)))
	}
	return r, nil
}

// countsDelay is the time in which a director's counts normally reach the agents.
const countsDelay = 500 * time.Millisecond
