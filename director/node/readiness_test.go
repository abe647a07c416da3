package node

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestDirectorWithoutChangesIsNotReady(t *testing.T) {
	t.Parallel()
	const month = 30 * 24 * time.Hour
	ca, err := fleet.NewAuthority("test", time.Now().Add(-month), 2*month)
	if err != nil {
		t.Fatal(err)
	}
	m := &members{t: t, fleet: ca}
	o := m.options()
	o.Gossip.RequireChanges, o.Gossip.Seeds = true, gossip.StaticSeeds("a seed that is never reached")
	d := m.director(o)
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.checkReadiness() == nil }, "the director can answer")
	if res, text := get(t, d.adminURL()+"/readyz"); res.StatusCode != http.StatusServiceUnavailable || !strings.Contains(text, "without state") {
		t.Errorf("while it waits: %s: %s", res.Status, text)
	}
	if err := d.gossip.RestoreChanges(new(changeset.Batch), true); err != nil {
		t.Fatal(err)
	}
	rhumbtest.Eventually(t, waitLimit, func() bool {
		res, _ := get(t, d.adminURL()+"/readyz")
		return res.StatusCode == http.StatusOK
	}, "the director is ready after a restore")
}
