package gossip_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
)

// drainBy returns a drain of eu-west signed by an unauthorized identity.
func drainBy(t *testing.T, id *fleet.Identity) []byte {
	t.Helper()
	now := time.Now()
	body, err := wire.EncodeOverride(&override.Override{
		Do: override.Drain, Region: "eu-west", Owner: id.Cert.Name, Reason: "mischief", At: override.Next(now, 0), Expires: now.Add(time.Hour),
	})
	if err != nil {
		t.Fatal(err)
	}
	return seal(t, body, id.Cert.KeyID, signedBy(id))[1:]
}

// TestForgedStates checks that a holder of the gossip key and a member certificate cannot use
// push/pull or relaying to refresh a dead region's status, move another region or forge a
// drain.
func TestForgedStates(t *testing.T) {
	for name, as := range map[string]struct{ name, cert string }{
		"without a certificate": {"d9", ""}, "as a director": {"d9", "d9"}, "as a region": {"ap-south/x", "ap-south/x"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(w *cluster) {
				d := w.add("d1", nil)
				w.agent("eu-west/a")
				w.agent("us-east/a")
				w.until(10*time.Second, "all are known", func() bool { return d.fresh(time.Second, "eu-west/a", "us-east/a") })
				w.kill("eu-west/a")
				advance(20 * time.Second)
				before := d.report("eu-west/a")

				other, us, liar := w.foreignOperator("mallory"), w.identity("us-east/a"), w.identity("ap-south/x")
				moved := statusOf("us-east", 1)
				moved.Endpoints = liar.Cert.Grant.Endpoints
				state := &wire.State{Whole: true, Certs: [][]byte{other.Cert.DER, liar.Cert.DER}}
				for _, r := range d.Memory().Records { // replay the director's own copies
					state.Held = append(state.Held, &wire.Held{Envelope: r.Envelope})
				}
				for _, forged := range [][]byte{
					drainBy(t, other), drainBy(t, us), drainBy(t, liar), drainBy(t, w.identity("d9")),
					seal(t, &wire.Body{Kind: wire.Kind_STATUS, Origin: "us-east/a", Epoch: 50, Version: 1, Payload: payload(t, moved)}, liar.Cert.KeyID, signedBy(liar))[1:],
				} {
					state.Held = append(state.Held, &wire.Held{Envelope: forged})
				}
				said, err := wire.EncodeState(state)
				if err != nil {
					t.Fatal(err)
				}
				x := &mockPeer{state: said}
				if as.cert != "" {
					x.id = w.identity(as.cert)
				}
				joinMockPeer(w, as.name, x)
				defer func() { _ = x.list.Shutdown() }()
				x.send(w, "d1", append([]byte{7}, said...)) // override message
				for _, h := range state.GetHeld() {
					x.send(w, "d1", relayedWithAge(t, h.GetEnvelope(), 0))
				}
				advance(20 * time.Second)

				for _, reason := range []string{"role", "name", "unknown-key"} {
					if d.metric("rhumb_gossip_refused_total", "reason="+reason) == 0 {
						t.Errorf("no record was rejected with reason %s", reason)
					}
				}
				if said := d.Overrides(); len(said) > 0 {
					t.Errorf("accepted %v", said)
				}
				if after := d.report("eu-west/a"); after != before || d.ages()["eu-west/a"] < 40*time.Second {
					t.Errorf("the dead region's status is %v old: %+v", d.ages()["eu-west/a"], after)
				}
				if s := d.report("us-east/a"); s.Epoch != 1 || s.Endpoints[0].Host != "us-east.example.com" || len(d.Snapshot().Reports) != 2 {
					t.Errorf("accepted %+v, with %d known regions", s, len(d.Snapshot().Reports))
				}
			})
		})
	}
}

// foreignOperator is an operator of another fleet.
func (w *cluster) foreignOperator(name string) *fleet.Identity {
	w.t.Helper()
	a, err := fleet.NewAuthority("test", time.Now(), time.Hour)
	if err != nil {
		w.t.Fatal(err)
	}
	id, err := a.Issue(fleet.Request{Role: fleet.RoleOperator, Name: name}, time.Now())
	if err != nil {
		w.t.Fatal(err)
	}
	return id
}
