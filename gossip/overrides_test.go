package gossip_test

import (
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/internal/access/override"
)

// submitOverride submits an override to a member, ordered after those the member has.
func (w *cluster) submitOverride(by *fleet.Identity, to *proc, o override.Override) (cert, record []byte) {
	w.t.Helper()
	standing := override.Stand(to.Overrides(), time.Now())
	o, _ = standing.Answer(o, time.Now())
	if o.Reason = "a test"; !o.Lifts {
		o.Expires = o.At.Time().Add(20 * 24 * time.Hour)
	}
	record, err := trust.SignOverride(by, o)
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := to.Submit(by.Cert.DER, record, acceptAnyOverride); err != nil {
		w.t.Fatal(err)
	}
	return by.Cert.DER, record
}

func acceptAnyOverride(*override.Override) error { return nil }

// activeOverrides returns a member's active overrides.
func activeOverrides(p *proc) string {
	var all []string
	standing := override.Stand(p.Overrides(), time.Now())
	for _, o := range standing.Holds {
		all = append(all, o.Owner+": "+o.String())
	}
	return strings.Join(all, ", ")
}

var (
	drainEU   = override.Override{Do: override.Drain, Region: "eu"}
	undrainEU = override.Override{Do: override.Drain, Region: "eu", Lifts: true}
)

// An override reaches all members immediately, and within seconds under 10% loss and a partial
// partition.
func TestOverrideSpreads(t *testing.T) {
	withCluster(t, func(w *cluster) {
		alice := w.operator("alice")
		ns1, ns2, eu, us := w.add("ns1", nil), w.add("ns2", nil), w.agent("eu/a"), w.agent("us/a")
		all := []*proc{ns1, ns2, eu, us}
		w.until(20*time.Second, "all meet", func() bool { return ns1.alive() == 4 && ns2.alive() == 4 && eu.alive() == 4 && us.alive() == 4 })
		advance(5 * time.Second) // let members exchange certificates
		far := w.addrs["us/a"]
		w.net.Cut(func(from, to netip.AddrPort) bool {
			return from == seedAddr && to == far || from == far && to == seedAddr
		})
		everywhere := func(want string) func() bool {
			return func() bool {
				for _, p := range all {
					if activeOverrides(p) != want {
						return false
					}
				}
				return true
			}
		}
		w.submitOverride(alice, ns1, drainEU)
		w.until(time.Second, "the drain is known to all", everywhere("alice: drain eu"))
		w.net.Loss(100)
		w.net.Cut(func(from, to netip.AddrPort) bool {
			return from == seedAddr && to == far || from == far && to == seedAddr
		})
		w.submitOverride(w.operator("bob"), ns1, undrainEU)
		w.until(time.Minute, "the drain's end is known to all", everywhere(""))
	})
}

// Conflicting overrides from both sides of a partition converge, and the drain that the other
// operator had not seen stays active.
func TestOverridesConvergeAfterPartition(t *testing.T) {
	withCluster(t, func(w *cluster) {
		alice, bob := w.operator("alice"), w.operator("bob")
		ns1, ns2 := w.add("ns1", nil), w.add("ns2", nil)
		w.until(20*time.Second, "both meet", func() bool { return ns1.alive() == 2 && ns2.alive() == 2 })
		w.submitOverride(alice, ns1, drainEU)
		w.until(time.Second, "both know", func() bool { return activeOverrides(ns2) != "" })
		w.net.Isolate(seedAddr)
		advance(30 * time.Second)
		w.submitOverride(alice, ns1, drainEU)
		advance(time.Second)
		w.submitOverride(bob, ns2, undrainEU)
		if a, b := activeOverrides(ns1), activeOverrides(ns2); a != "alice: drain eu" || b != "" {
			t.Fatalf("active overrides on the two sides are %q and %q", a, b)
		}
		w.net.Heal()
		w.until(10*time.Second, "both agree", func() bool { return reflect.DeepEqual(ns1.Overrides(), ns2.Overrides()) })
		standing := override.Stand(ns2.Overrides(), time.Now())
		if activeOverrides(ns2) != "alice: drain eu" || len(standing.Lost) != 1 || standing.Lost[0].Owner != "bob" {
			t.Errorf("after the cut: %+v", standing)
		}
	})
}

// Overrides survive a crash of the whole fleet, even for ten days.
func TestOverridesSurviveFleetCrash(t *testing.T) {
	withCluster(t, func(w *cluster) {
		ns1 := w.add("ns1", nil)
		w.submitOverride(w.operator("alice"), ns1, drainEU)
		memory := ns1.Memory()
		w.kill("ns1")
		advance(10 * 24 * time.Hour)
		ns1 = w.add("ns1", func(o *gossip.Options) { o.Memory = memory })
		if activeOverrides(ns1) != "alice: drain eu" || ns1.Synced() {
			t.Errorf("active overrides %q, synced %v", activeOverrides(ns1), ns1.Synced())
		}
		advance(5 * time.Minute) // let pruning run
		if activeOverrides(ns1) != "alice: drain eu" {
			t.Errorf("active overrides after pruning: %q", activeOverrides(ns1))
		}
		memory = ns1.Memory()
		w.kill("ns1")
		advance(11 * 24 * time.Hour)
		if ns1 = w.add("ns1", func(o *gossip.Options) { o.Memory = memory }); activeOverrides(ns1) != "" {
			t.Errorf("override did not expire: %q", activeOverrides(ns1))
		}
	})
}

// Overrides require a valid operator signature.
func TestOverrideRefused(t *testing.T) {
	withCluster(t, func(w *cluster) {
		ns1 := w.add("ns1", nil)
		alice := w.operator("alice")
		cert, record := w.submitOverride(alice, ns1, drainEU)
		forged := append([]byte(nil), record...)
		forged[len(forged)-1] ^= 1
		early := drainEU
		early.Reason, early.At = "too early", override.Next(time.Now().Add(2*time.Minute), 0)
		early.Expires = early.At.Time().Add(time.Hour)
		ahead, err := trust.SignOverride(alice, early)
		if err != nil {
			t.Fatal(err)
		}
		other, err := fleet.NewAuthority("other", time.Now(), time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		stranger, err := other.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "alice"}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		director := w.identity("ns1")
		if _, err := trust.SignOverride(director, early); err == nil || !strings.Contains(err.Error(), "keygen operator") {
			t.Errorf("a director signs: %v", err)
		}
		before := activeOverrides(ns1)
		for _, tt := range []struct {
			name         string
			cert, record []byte
			want         string
		}{
			{"again", cert, record, gossip.ErrStale.Error()},
			{"changed", cert, forged, "forged"},
			{"of the next minute but one", cert, ahead, "synchronize the clocks"},
			{"with a director's certificate", director.Cert.DER, record, "not an override signed by director"},
			{"of another fleet", stranger.Cert.DER, record, "not issued by this fleet"},
			{"torn", cert, record[:20], "decode"},
		} {
			if _, err := ns1.Submit(tt.cert, tt.record, acceptAnyOverride); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%s: %v, want %q", tt.name, err, tt.want)
			}
		}
		no := errors.New("no such region")
		if _, err := ns1.Submit(cert, record, func(*override.Override) error { return no }); !errors.Is(err, no) {
			t.Errorf("check was not called: %v", err)
		}
		if activeOverrides(ns1) != before {
			t.Errorf("rejected overrides are active: %q", activeOverrides(ns1))
		}
	})
}
