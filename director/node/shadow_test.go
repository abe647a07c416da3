package node

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/director/shadow"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestShadow compares a two-region fleet with a three-region DNS service. The shadow must send regions nothing and
// must not affect the serving director's plans or rollouts.
func TestShadow(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	o.Rollout = time.Minute
	d := m.director(o)
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	m.agent("us-east", virginia, serves("llama", 24, 2))
	s := m.options()
	s.Gossip = m.gossip("a-shadow", fleet.Request{Role: fleet.RoleDirector, Name: "a-shadow"})
	s.DNS, s.Redirect = nil, nil
	s.Shadow = shadow.Options{
		Name: "inference.example.com", Servers: []netip.AddrPort{documented(t)}, Every: 10 * time.Millisecond,
		Regions: map[string][]netip.Addr{"us-east": {netip.MustParseAddr("192.0.2.1")}, "eu-west": {netip.MustParseAddr("192.0.2.2")}},
	}
	shadow := m.director(s)
	found := ""
	rhumbtest.Eventually(t, waitLimit, func() bool {
		a := shadow.shadow.Last()
		if a == nil || len(shadow.Table().Regions) < 2 {
			return false
		}
		var pairs []string
		for _, p := range a.Pairs {
			pairs = append(pairs, p.Today+" "+p.Would)
		}
		slices.Sort(pairs)
		found = strings.Join(pairs, ", ")
		return found == "eu-west eu-west, other eu-west, other us-east, us-east us-east"
	}, "only clients of the third region are answered otherwise")
	if a := shadow.shadow.Last(); a.Blind || a.Unanswered > 0 {
		t.Errorf("%+v", a.Pairs)
	}
	if status, text := shadow.call(t, "/api/v1/shadow"); status != http.StatusOK || !strings.Contains(text, `"today":"eu-west","would":"eu-west"`) {
		t.Errorf("%d %s", status, text)
	}
	if status, text := d.call(t, "/api/v1/shadow"); status != http.StatusNotFound || !strings.Contains(text, "director.shadow") {
		t.Errorf("of one that answers: %d %s", status, text)
	}
	if sent, of := testutil.ToFloat64(shadow.loop.metrics.spilling), testutil.ToFloat64(d.loop.metrics.spilling); sent != 0 || of == 0 {
		t.Errorf("the shadow has sent %v rows to regions, the director %v", sent, of)
	}
	if len(shadow.Addrs()) != 0 {
		t.Errorf("the shadow answers at %v", shadow.Addrs())
	}
	if others := d.loop.state.Load().inputs.Others; len(d.directors()) != 1 || len(others) != 0 {
		t.Errorf("the director counts %v", others)
	}
	o.Rules = []zonerules.Rule{zonerules.Name{Label: "chat"}}
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.Reload(o) == nil }, "the director takes a change over long before a minute")
	s.Rules = o.Rules
	if err := shadow.Reload(s); err != nil {
		t.Errorf("the shadow waits for others: %v", err)
	}
}
