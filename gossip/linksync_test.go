package gossip

import (
	"fmt"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

func TestLinkSyncOmitsWhatWasSent(t *testing.T) {
	id := testIdentity(t, testFleet(t), fleet.RoleRegion, "eu")
	held := func(kind wire.Kind, version uint64) *wire.Held {
		raw, err := trust.Seal(id, &wire.Body{Kind: kind, Origin: "eu", Epoch: 1, Version: version})
		if err != nil {
			t.Fatal(err)
		}
		return &wire.Held{Envelope: raw}
	}
	var previous stateContents
	for _, round := range []struct {
		cert    string
		version uint64 // of the coordinates
		want    string
	}{
		{"old", 1, "[old] [STATUS OVERRIDE KEYS COORD] 1"},
		{"old", 1, "[] [STATUS OVERRIDE] 1"},
		{"old", 1, "[] [STATUS OVERRIDE] 1"},
		{"new", 2, "[new] [STATUS OVERRIDE COORD] 1"},
	} {
		s := &wire.State{
			Certs: [][]byte{[]byte(round.cert)}, Revoked: [][]byte{[]byte("list")},
			Held: []*wire.Held{held(wire.Kind_STATUS, 1), held(wire.Kind_OVERRIDE, 1), held(wire.Kind_KEYS, 1), held(wire.Kind_COORD, round.version)},
		}
		previous = previous.omitFrom(s)
		var kinds []wire.Kind
		for _, h := range s.GetHeld() {
			_, body, _ := unpack(h.GetEnvelope())
			kinds = append(kinds, body.GetKind())
		}
		if got := fmt.Sprintf("%s %v %d", s.GetCerts(), kinds, len(s.GetRevoked())); got != round.want {
			t.Errorf("sent %s, want %s", got, round.want)
		}
	}
}
