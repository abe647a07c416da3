package reload

import (
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
)

func TestProvidersCredentialsAreWatched(t *testing.T) {
	c := &config.Config{Agent: &config.Agent{Providers: []config.Provider{{}, {CredentialFile: "acme.key"}}}}
	if got, want := files(c), []file{{"agent.providers[1].credential_file", "acme.key", true}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
