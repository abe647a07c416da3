package gossip_test

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

var largeFleet = flag.Bool("large-fleet", false, "measure a change with 100,000 keys and 200 members")

// keeper starts a member that keeps its changes in dir. An agent reports them in its status, as if it applied them.
func (w *cluster) keeper(member, dir string) *proc {
	p := w.add(member, func(o *gossip.Options) {
		if dir != "" {
			o.ChangesFile = filepath.Join(dir, member)
		}
	})
	w.report(member, p)
	return p
}

// report makes an agent publish statuses with the digest of its changes.
func (w *cluster) report(member string, p *proc) {
	if !strings.Contains(member, "/") {
		return
	}
	w.wg.Go(func() {
		for {
			set, outdated := p.ChangeSet()
			s := statusOf(member, 0)
			s.Access.Changes = set.Digest()
			if err := p.PublishStatus(s); err != nil {
				w.t.Errorf("publish status of %s: %v", member, err)
			}
			select {
			case <-p.ended:
				return
			case <-outdated:
			case <-time.After(500 * time.Millisecond):
			}
		}
	})
}

func (w *cluster) issueOperator(name string, lifetime time.Duration) *fleet.Identity {
	w.t.Helper()
	id, err := w.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: name, Lifetime: lifetime}, time.Now())
	if err != nil {
		w.t.Fatal(err)
	}
	return id
}

// signKeys returns changes that create or revoke keys, in view of what p holds.
func (w *cluster) signKeys(by *fleet.Identity, p *proc, revoke bool, ids ...string) *changeset.Batch {
	w.t.Helper()
	set, _ := p.ChangeSet()
	changes := make([]changeset.Change, len(ids))
	for i, id := range ids {
		c := &changes[i]
		c.Kind, c.Name, c.Remove = changeset.Key, id, revoke
		if !revoke {
			_ = c.SetRecord(keyring.Key{ID: id, Hash: keyring.Hash(nil, id)})
		}
		var current []changeset.Change
		for _, e := range set.Current(c.Kind, id) {
			current = append(current, e.Change)
		}
		c.Follow(current, p.Name(), time.Now())
	}
	b, err := changeset.Sign(by, changes...)
	if err != nil {
		w.t.Fatal(err)
	}
	return &b
}

func (w *cluster) submitChanges(p *proc, b *changeset.Batch) {
	w.t.Helper()
	if err := p.SubmitChanges(b); err != nil {
		w.t.Fatal(err)
	}
}

func (p *proc) keyState(id string) string {
	set, _ := p.ChangeSet()
	switch current := set.Current(changeset.Key, id); {
	case len(current) == 0:
		return "unknown"
	case current[0].Remove:
		return "revoked"
	default:
		return "valid"
	}
}

func (w *cluster) everywhere(id, state string) func() bool {
	return func() bool {
		for _, p := range w.procs {
			if p.keyState(id) != state {
				return false
			}
		}
		return true
	}
}

func (w *cluster) allAlive() bool {
	for _, p := range w.procs {
		if p.alive() != len(w.procs) {
			return false
		}
	}
	return true
}

func keyIDs(count int) (ids []string) {
	for i := range count {
		ids = append(ids, fmt.Sprint("key-", i))
	}
	return ids
}

func TestRevocationSurvivesPartitionReplayAndRestart(t *testing.T) {
	dir := t.TempDir()
	withCluster(t, func(w *cluster) {
		names := []string{"ns1", "ns2", "eu/a", "us/a"}
		for _, name := range names {
			w.keeper(name, dir)
		}
		w.until(converge, "all join", w.allAlive)
		advance(4 * time.Second)
		ns1, alice := w.procs["ns1"], w.issueOperator("alice", 0)
		creation := w.signKeys(alice, ns1, false, "k")
		w.submitChanges(ns1, creation)
		w.until(100*time.Millisecond, "the key is pushed", w.everywhere("k", "valid"))

		w.net.Isolate(w.addrs["us/a"], w.addrs["ns2"])
		advance(30 * time.Second)
		w.submitChanges(ns1, w.signKeys(alice, ns1, true, "k"))
		w.submitChanges(w.procs["ns2"], w.signKeys(alice, w.procs["ns2"], false, "k", "other"))
		advance(5 * time.Second)
		if eu, us := w.procs["eu/a"].keyState("k"), w.procs["us/a"].keyState("k"); eu != "revoked" || us != "valid" {
			t.Fatalf("during the partition the key is %s in eu and %s in us", eu, us)
		}
		w.net.Heal()
		w.until(5*time.Second, "both sides catch up", func() bool { return w.everywhere("k", "revoked")() && w.everywhere("other", "valid")() })

		if err := ns1.SubmitChanges(creation); !errors.Is(err, changeset.ErrConflict) {
			t.Errorf("a replayed creation: %v", err)
		}
		w.procs["us/a"].PushUnverified(creation)
		advance(time.Second)
		for _, name := range names {
			w.kill(name)
		}
		w.net.Cut(func(_, _ netip.AddrPort) bool { return true })
		for _, name := range names {
			if got := w.keeper(name, dir).keyState("k"); got != "revoked" {
				t.Errorf("after a restart the key is %s at %s", got, name)
			}
		}
	})
}

func TestOnlyOperatorsMakeChanges(t *testing.T) {
	withCluster(t, func(w *cluster) {
		ns1, eu := w.keeper("ns1", ""), w.keeper("eu/a", "")
		w.until(converge, "all join", w.allAlive)
		advance(2 * time.Second)
		alice, revoked, expired := w.issueOperator("alice", 0), w.issueOperator("mallory", 0), w.issueOperator("bob", time.Second)
		batches := map[string]*changeset.Batch{
			"revoked operator": w.signKeys(revoked, ns1, false, "k"), "expired operator": w.signKeys(expired, ns1, false, "k"),
		}
		for name, alter := range map[string]func(*changeset.Batch, *changeset.Signed){
			"unsigned":       func(_ *changeset.Batch, s *changeset.Signed) { s.Sig = nil },
			"no certificate": func(b *changeset.Batch, _ *changeset.Signed) { b.Certs = nil },
			"altered": func(_ *changeset.Batch, s *changeset.Signed) {
				s.Body = []byte(strings.Replace(string(s.Body), `"ID":"k"`, `"ID":"j"`, 1))
			},
			"region":   resignedBy(w.identity("eu/a")),
			"director": resignedBy(w.identity("ns1")),
		} {
			b := w.signKeys(alice, ns1, false, "k")
			alter(b, &b.Changes[0])
			batches[name] = b
		}
		w.revokeOperator(ns1, revoked)
		for name, b := range batches {
			if err := ns1.SubmitChanges(b); !errors.Is(err, fleet.ErrRefused) {
				t.Errorf("%s, submitted: %v", name, err)
			}
			eu.PushUnverified(b)
			if !strings.HasSuffix(name, "operator") { // a director vouches for those
				ns1.PushUnverified(b)
			}
			if advance(time.Second); !w.everywhere("k", "unknown")() {
				t.Fatalf("%s: accepted from a member", name)
			}
		}
		eu.PushUnverified(w.signKeys(alice, ns1, false, "k"))
		w.until(time.Second, "an operator's change is accepted from an agent", func() bool { return ns1.keyState("k") == "valid" })
	})
}

// resignedBy returns a function that replaces a change's signer.
func resignedBy(id *fleet.Identity) func(*changeset.Batch, *changeset.Signed) {
	return func(b *changeset.Batch, s *changeset.Signed) {
		s.Body = []byte(strings.Replace(string(s.Body), "alice", id.Cert.Name, 1))
		b.Certs[0], s.Sig = id.Cert.DER, id.Sign("rhumb change v1", s.Body)
	}
}

func (w *cluster) revokeOperator(p *proc, id *fleet.Identity) {
	w.t.Helper()
	cert, _, _ := id.MarshalPEM()
	list, err := w.fleet.Revoke(nil, [][]byte{cert}, time.Now())
	if err == nil {
		err = p.Revoke(list.DER)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	advance(2 * time.Second)
}

func TestNewAgentPullsTheKeysOfAFormerOperator(t *testing.T) {
	dir := t.TempDir()
	withCluster(t, func(w *cluster) {
		const keys = 600 // more than one response holds
		ns1, alice := w.keeper("ns1", ""), w.issueOperator("alice", 0)
		w.keeper("eu/a", "")
		w.submitChanges(ns1, w.signKeys(alice, ns1, false, keyIDs(keys)...))
		w.until(10*time.Second, "the first agent has the keys", w.everywhere("key-0", "valid"))
		w.revokeOperator(ns1, alice)
		late := w.keeper("eu/b", dir)
		<-late.CaughtUp()
		if set, _ := late.ChangeSet(); set.Len() != keys {
			t.Errorf("caught up with %d of %d keys", set.Len(), keys)
		}
		if forged := late.metric("rhumb_gossip_refused_total", "reason=forged"); forged > 0 {
			t.Errorf("counted %v forgeries", forged)
		}
	})
}

// TestChangeInLargeFleet measures one revocation: first pushed, then pulled by a region that missed it.
func TestChangeInLargeFleet(t *testing.T) {
	if !*largeFleet {
		t.Skip("run make suite NAME=changes")
	}
	const keys, directors, members, regionCount = 100_000, 4, 200, 20
	withCluster(t, func(w *cluster) {
		w.net.Delay(func(_, _ netip.AddrPort) time.Duration { return 100 * time.Millisecond })
		ns1, alice := w.keeper("ns1", ""), w.issueOperator("alice", 0)
		for ids := range slices.Chunk(keyIDs(keys), keys/10) {
			w.submitChanges(ns1, w.signKeys(alice, ns1, false, ids...))
		}
		set, _ := ns1.ChangeSet()
		var region []netip.AddrPort
		for i := 1; i < members; i++ {
			name := fmt.Sprintf("r%d/a%d", i%regionCount, i)
			if i < directors {
				name = fmt.Sprint("ns", i+1)
			}
			w.keeper(name, "").SetChanges(set)
			if strings.HasPrefix(name, "r0/") {
				region = append(region, w.addrs[name])
			}
		}
		w.until(converge, "all join", w.allAlive)
		advance(3 * time.Second)
		measure := func(what, id string, do func()) {
			sent := func() (bytes float64) {
				for _, p := range w.procs {
					bytes += p.metric("rhumb_gossip_record_bytes_total", "kind=change", "direction=sent")
				}
				return bytes
			}
			before := sent()
			do()
			took := w.until(5*time.Second, what, w.everywhere(id, "revoked"))
			advance(2 * time.Second)
			t.Logf("%d keys, %d members, RTT 200 ms: %s in %v; all members together sent %.0f kB", set.Len(), len(w.procs), what, took, (sent()-before)/1000)
		}
		measure("a revocation reaches all", "key-1", func() { w.submitChanges(ns1, w.signKeys(alice, ns1, true, "key-1")) })
		w.net.Isolate(region...)
		w.submitChanges(ns1, w.signKeys(alice, ns1, true, "key-2"))
		advance(3 * time.Second)
		measure("a region that missed one catches up", "key-2", w.net.Heal)
	})
}
