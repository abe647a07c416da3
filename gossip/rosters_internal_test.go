package gossip

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// A malformed roster shows whether it was decoded, because only then is it counted as refused.
func TestOnlyRequestedRostersAreDecoded(t *testing.T) {
	n, err := New(testOptions(t))
	if err != nil {
		t.Fatal(err)
	}
	i, malformed := n.newReceiver(), []byte("not a roster")
	refused := n.metrics.refused.WithLabelValues(string(trust.Malformed))

	i.handleRoster(malformed, start)
	if testutil.ToFloat64(refused) != 0 {
		t.Fatal("an unrequested roster was decoded")
	}
	i.rosterRequests = map[core.RosterID]rosterRequest{roster.IDOf(malformed): {}}
	i.handleRoster(malformed, start)
	if testutil.ToFloat64(refused) != 1 {
		t.Error("a requested roster that is malformed was not refused")
	}
}
