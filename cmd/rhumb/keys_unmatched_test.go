package main

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/internal/access"
	"github.com/rhumb-lb/rhumb/internal/backends"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

// cannedStore has no routes, and responds to each path with fixed JSON.
type cannedStore struct {
	routeStore
	bodies map[string]string
}

func (cannedStore) routes() (access.Records, error) { return access.Records{}, nil }

func (s cannedStore) fetch(_ context.Context, path string, out any) error {
	return json.Unmarshal([]byte(s.bodies[path]), out)
}

func TestOnlyACompleteListOfProvidersCausesWarnings(t *testing.T) {
	key := keyring.Key{Models: []regions.ModelName{"large"}, Providers: []string{"hosted"}}
	for list, want := range map[string]int{`{}`: 2, `{"warnings":["eu/a did not respond"]}`: 0, "unreadable": 0} {
		var cmd cobra.Command
		var out strings.Builder
		cmd.SetContext(t.Context())
		cmd.SetErr(&out)
		warnOfUnmatched(&cmd, cannedStore{bodies: map[string]string{regionsPath: "[]", backends.Path: list}}, &key)
		if strings.Count(out.String(), "warning:") != want {
			t.Errorf("%s: got %q, want %d warnings", list, &out, want)
		}
	}
}
