package access

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/backends"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

// cannedStore has no routes, and responds to each path with fixed JSON.
type cannedStore struct {
	Store
	bodies map[string]string
}

func (cannedStore) Records(context.Context, string) (Records, error) { return Records{}, nil }

func (s cannedStore) Fetch(_ context.Context, path string, out any) error {
	return json.Unmarshal([]byte(s.bodies[path]), out)
}

func TestOnlyACompleteListOfProvidersCausesWarnings(t *testing.T) {
	key := keyring.Key{Models: []regions.ModelName{"large"}, Providers: []string{"hosted"}}
	for list, want := range map[string]int{`{}`: 2, `{"warnings":["eu/a did not respond"]}`: 0, "unreadable": 0} {
		got := unmatchedNames(t.Context(), cannedStore{bodies: map[string]string{regionsPath: "[]", backends.Path: list}}, &key)
		if len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", list, got, want)
		}
	}
}
