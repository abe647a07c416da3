package access

import (
	"context"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// cannedStore has fixed teams and no other records, and responds to each path with fixed JSON.
type cannedStore struct {
	Store
	bodies map[string]string
	teams  Records
}

func (s cannedStore) Records(_ context.Context, kind string) (Records, error) {
	if kind == budget.TeamKind {
		return s.teams, nil
	}
	return Records{}, nil
}

func (cannedStore) Keys(context.Context, time.Time) ([]keylist.Key, error) { return nil, nil }

func (cannedStore) FileBook(context.Context) (budget.Book, error) { return budget.Book{}, nil }

func (s cannedStore) Fetch(_ context.Context, path string, out any) error {
	return json.Unmarshal([]byte(s.bodies[path]), out)
}

func TestOnlyACompleteListOfProvidersCausesWarnings(t *testing.T) {
	key := keyring.Key{Models: []core.ModelName{"large"}, Providers: []string{"hosted"}}
	for list, want := range map[string]int{`{}`: 2, `{"warnings":["eu/a did not respond"]}`: 0, "unreadable": 0} {
		got := unmatchedNames(t.Context(), cannedStore{bodies: map[string]string{regionsPath: "[]", backends.Path: list}}, &key)
		if len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", list, got, want)
		}
	}
}

func TestNamesAreMatchedAgainstTheTableAndTheStatuses(t *testing.T) {
	store := cannedStore{bodies: map[string]string{
		names.Path:  `[{"name":"smol:latest","spellings":["smol"]}]`,
		regionsPath: `[{"models":[{"name":"route-in-a-file"}]}]`,
	}}
	got := unmatchedNames(t.Context(), store, &keyring.Key{Models: []core.ModelName{"smol", "smol:latest", "route-in-a-file", "smoll"}})
	if want := `no region has the model "smoll"; did you mean smol?`; !slices.Equal(got, []string{want}) {
		t.Errorf("got %q, want %q", got, want)
	}
}
