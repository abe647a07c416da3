package overview

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

func TestProviderHasOneFindingForAllAgents(t *testing.T) {
	var hosted []backends.Backend
	for _, state := range []string{backends.Failing, backends.Serving, backends.Unproven, backends.Failing} {
		hosted = append(hosted, backends.Backend{Provider: "acme", Model: "llama", Health: backends.Health{State: state, LastError: "401: no"}})
	}
	if got := Providers(hosted); len(got) != 1 || got[0].Title != "Provider `acme` is failing for `llama`" || got[0].Detail != "401: no" {
		t.Errorf("got %+v", got)
	}
}
