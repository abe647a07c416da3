package access

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

var oneTeam = Records{"lab": {Kind: budget.TeamKind, Name: "lab", Record: []byte("{}")}}

// A write to the canned store would panic.
func TestBudgetsNeedEveryMembersReport(t *testing.T) {
	for overview, want := range map[string]string{
		`{"members":[{"name":"ns1","generation":9},{"name":"eu/a"}]}`: "no release was reported by eu/a",
		`unreadable`: "could not be checked",
	} {
		virtualtime.Test(t, func(t *testing.T) {
			ctx, s := t.Context(), cannedStore{bodies: map[string]string{overviewPath: overview}}
			_, _, team := SetTeam(ctx, s, "lab", func(*quota.Limits) {})
			_, price := SetPrice(ctx, s, budget.Item{Model: "m"}, budget.Price{})
			_, create := CreateKey(ctx, s, keyring.Key{ID: "k", Limits: quota.Limits{TokensPerMonth: 1}})
			_, limit := LimitKey(ctx, s, "k", func(k *keyring.Key) { k.Limits.Budget = budget.Unit })
			_, apply := NewPreview(s, []Edit{{Ref: KeyRef("k"), Record: keyring.Key{Team: "lab"}}}).Check(ctx)
			for i, err := range []error{team, price, create, limit, apply} {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: operation %d: %v, want %q", overview, i, err, want)
				}
			}
		})
	}
}

func TestATeamStaysWhileOnlyAGatewayKnowsItsCallers(t *testing.T) {
	for list, want := range map[string]string{`{"keys":[{"id":"k","team":"lab"}]}`: "still has keys: k", `{"grant_teams":["lab"]}`: "a grant"} {
		_, err := RemoveTeam(t.Context(), cannedStore{teams: oneTeam, bodies: map[string]string{"/api/v1/keys": list}}, "lab")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", list, err)
		}
	}
}

func TestUnpricedModels(t *testing.T) {
	v := survey{
		book: budget.Book{Prices: map[budget.Item]budget.Price{{Model: "free"}: {}, {Model: "hosted", Provider: "acme"}: {}}},
		overview: &adminapi.Overview{
			Regions:   []adminapi.Region{{Models: []adminapi.Model{{Name: "free"}, {Name: "adapter"}, {Name: "other"}}}},
			Aliases:   map[string]string{"adapter": "free"},
			Providers: []backends.Backend{{Model: "hosted", Provider: "acme"}, {Model: "large", Provider: "acme"}},
		},
	}
	if got := v.unpriced(nil); len(got) != 1 || !strings.Contains(got[0], ": large, other;") {
		t.Errorf("for any key: %q", got)
	}
	if got := v.unpriced(&keyring.Key{Models: []core.ModelName{"adapter"}}); got != nil {
		t.Errorf("for a key whose models have prices: %q", got)
	}
}
