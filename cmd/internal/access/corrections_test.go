package access

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// totalsStore is a canned store that makes previews from totals.
type totalsStore struct {
	cannedStore
	totals *totals.Store
}

func (s totalsStore) Fetch(ctx context.Context, path string, out any) error {
	preview, isPreview := out.(*totals.Preview)
	if !isPreview {
		return s.cannedStore.Fetch(ctx, path, out)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, path, http.NoBody)
	if err != nil {
		return err
	}
	keeper := totals.Repricer{Totals: func() (*totals.Store, error) { return s.totals, nil }, Book: func() *budget.Book { return nil }, Now: time.Now}
	*preview, err = keeper.ServePreview(r)
	return err
}

func TestCorrectionOfUsageWithoutABasis(t *testing.T) {
	for _, c := range []struct{ provider, want string }{{"", "lab 1000000 0 2"}, {"acme", "do not separate tokens by provider"}} {
		now := time.Now()
		s := totalsStore{cannedStore{teams: oneTeam, bodies: map[string]string{
			overviewPath:    `{}`,
			"/api/v1/names": `[{"name":"llama"},{"name":"tuned","base":"llama"}]`,
		}}, totals.New("", time.Now)}
		s.totals.Begin("")
		s.totals.Add(&usage.Record{Time: now, Team: "lab", Model: "tuned", Pod: "p", Provider: c.provider, Tokens: usage.Tokens{Input: 1e6}})
		plan, err := PlanCorrection(t.Context(), s, budget.Item{Model: "llama"}, budget.Price{Input: 2 * budget.Unit}, now, "")
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(plan.Changes)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestDoubtfulUnits(t *testing.T) {
	for _, c := range []struct {
		input, output, other float64
		want                 bool
	}{
		{0.2, 0.6, 0, false}, {0.02, 0, 0.6, false}, {0, 0, 3, false}, {450, 2250, 90, false},
		{2e-7, 6e-7, 0, true}, {200, 600, 0, true}, {20, 60, 0.5, true}, {0.0002, 0.6, 0.6, true},
	} {
		money := func(units float64) usage.Money { return usage.Money(units * 1e9) }
		if got := doubtUnit(budget.Price{Input: money(c.input), Output: money(c.output)}, []budget.Price{{Output: money(c.other)}}); (got != nil) != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
