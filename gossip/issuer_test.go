package gossip_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/fleet/certmanagertest"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// issuer gives a cluster's members certificates that last an hour.
type issuer struct {
	w  *cluster
	ca *certmanagertest.Secret
}

func (w *cluster) newIssuer() issuer {
	ca, err := certmanagertest.SelfSigned(certmanagertest.Spec{CommonName: "rhumb", IsCA: true}, time.Now())
	if err != nil {
		w.t.Fatal(err)
	}
	return issuer{w, ca}
}

// roots trusts the issuer and the cluster's own CA.
func (i issuer) roots() *fleet.Roots {
	roots := fleet.NewRoots(i.w.fleet)
	if err := roots.TrustIssuer(i.ca.CA); err != nil {
		i.w.t.Fatal(err)
	}
	return roots
}

// issue replaces the files of a member's region or director, as of the given time.
func (i issuer) issue(member string, at time.Time) *fleet.Identity {
	name, _, isAgent := strings.Cut(member, "/")
	uris := []string{"rhumb://director/" + name}
	if isAgent {
		uris = []string{"rhumb://region/" + name, "rhumb://endpoint/" + endpointOf(name).URL() + "?address=192.0.2.1"}
	}
	s, err := i.ca.Issue(certmanagertest.Spec{URIs: uris, Duration: "1h"}, at)
	if err == nil {
		i.w.ids[name], err = fleet.ParseIdentity(s.Cert, s.Key, i.roots(), time.Now())
	}
	if err != nil {
		i.w.t.Fatal(err)
	}
	return i.w.ids[name]
}

func (i issuer) start(member string, change func(*gossip.Options)) *proc {
	p := i.w.add(member, func(o *gossip.Options) {
		o.Roots = i.roots()
		if change != nil {
			change(o)
		}
	})
	i.w.report(member, p)
	return p
}

func (i issuer) reload(member string) {
	o := gossip.DefaultOptions()
	o.Identity, o.Roots, o.Keys, o.Seeds = i.w.identity(member), i.roots(), [][]byte{gossipKey}, gossip.StaticSeeds(seedAddr.String())
	if err := i.w.procs[member].Reload(&o); err != nil {
		i.w.t.Fatal(err)
	}
}

// The kubelet gives each agent of a region the renewed files at another time, and a new agent gets them at once.
func TestIssuerRenewsSharedCertificatesWithoutAGap(t *testing.T) {
	withCluster(t, func(w *cluster) {
		old, almostOver := w.newIssuer(), time.Now().Add(-58*time.Minute)
		old.issue("ns1", almostOver)
		old.issue("eu/a", almostOver)
		var counted, spent *quota.Ledger
		d := old.start("ns1", func(o *gossip.Options) { counted = withLedger(o) })
		old.start("eu/a", func(o *gossip.Options) { spent = withLedger(o) })
		old.start("eu/b", nil)
		agents := []core.AgentID{"eu/a", "eu/b"}
		w.until(converge, "all are known", func() bool { return w.allAlive() && d.fresh(time.Second, "eu/a", "eu/b") })
		var tokens int64
		holds := func(period time.Duration) {
			t.Helper()
			for range period / (250 * time.Millisecond) {
				spend(spent, "key", 1)
				tokens++
				advance(250 * time.Millisecond)
				if !d.fresh(1100*time.Millisecond, agents...) || !w.allAlive() {
					t.Fatalf("statuses are %v old, members %v", d.ages(), d.Members())
				}
			}
		}

		// The issuer's CA is replaced too, and the members first get a bundle with both.
		next := w.newIssuer()
		next.ca.CA = append(next.ca.CA, old.ca.CA...)
		for member := range w.procs {
			next.reload(member)
		}
		next.issue("eu/a", time.Now())
		next.reload("eu/a")
		holds(10 * time.Second)
		next.start("eu/c", nil)
		agents = append(agents, "eu/c")
		w.until(10*time.Second, "the new agent is known", func() bool { return w.allAlive() && d.fresh(time.Second, agents...) })
		next.issue("ns1", time.Now())
		next.reload("ns1")
		holds(30 * time.Second)
		next.reload("eu/b")
		holds(2 * time.Minute) // the first certificates expire
		w.until(10*time.Second, "the director has all counts", func() bool { return spentToday(counted) == tokens })
		if n := d.permanentRejections(); n != 0 {
			t.Errorf("%v records were rejected", n)
		}
	})
}

func TestClusterKeepsItsChangesUnderAnIssuer(t *testing.T) {
	withCluster(t, func(w *cluster) {
		dir := t.TempDir()
		keeps := func(o *gossip.Options) { o.ChangesFile = filepath.Join(dir, "ns1") }
		d := w.add("ns1", keeps)
		<-d.CaughtUp()
		w.submitChanges(d, w.signKeys(w.issueOperator("former", time.Minute), d, false, "early", "stolen"))
		advance(2 * time.Minute)

		for range 2 { // the second issuer stands for a replaced CA
			i := w.newIssuer()
			w.leave("ns1")
			i.issue("ns1", time.Now())
			if d = i.start("ns1", keeps); d.keyState("early") != "valid" {
				t.Fatal("the director has lost its changes")
			}
			i.issue("eu/a", time.Now())
			a := i.start("eu/a", nil)
			w.until(converge, "a new agent has the changes", w.everywhere("early", "valid"))
			w.submitChanges(a, w.signKeys(w.operator("alice"), a, true, "stolen"))
			w.until(converge, "the fleet's own operator can revoke a key", w.everywhere("stolen", "revoked"))
			w.leave("eu/a")
		}
	})
}
