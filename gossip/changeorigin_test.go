package gossip_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
)

// guardedFleet is a cluster whose members require the fleet's changes, as daemons do.
type guardedFleet struct {
	*cluster
	dir   string
	seeds []string
}

// withGuardedFleet runs a test in a fleet of the given age. The given number of members that start first are its seeds.
func withGuardedFleet(t *testing.T, age time.Duration, seeds int, test func(f *guardedFleet)) {
	dir := t.TempDir()
	withCluster(t, func(w *cluster) {
		advance(age)
		test(&guardedFleet{w, dir, []string{"10.0.0.1:7946", "10.0.0.2:7946"}[:seeds]})
	})
}

const month = 30 * 24 * time.Hour

func (f *guardedFleet) file(member string) string {
	return filepath.Join(f.dir, strings.ReplaceAll(member, "/", "_"))
}

func (f *guardedFleet) start(members ...string) {
	for _, member := range members {
		f.report(member, f.add(member, func(o *gossip.Options) {
			o.ChangesFile, o.RequireChanges, o.Seeds = f.file(member), true, gossip.StaticSeeds(f.seeds...)
			o.StageFile = f.file(member + ".stage")
		}))
	}
}

// wipe kills members and removes their state.
func (f *guardedFleet) wipe(members ...string) {
	for _, member := range members {
		f.kill(member)
		_ = os.Remove(f.file(member))
	}
}

func (f *guardedFleet) complete() bool {
	for _, p := range f.procs {
		if p.ChangesMissing() != nil {
			return false
		}
	}
	return true
}

func (f *guardedFleet) expectWaiting(members ...string) {
	f.t.Helper()
	advance(15 * time.Second)
	for _, member := range members {
		if f.procs[member].ChangesMissing() == nil {
			f.t.Fatalf("%s does not wait for the changes", member)
		}
	}
}

// makeKeys creates the key team and revokes the key leaked, as an operator whose certificate then expires.
func (f *guardedFleet) makeKeys() {
	f.t.Helper()
	f.until(converge, "the fleet starts", func() bool { return f.complete() && f.allAlive() })
	ns1, alice := f.procs["ns1"], f.issueOperator("alice", 2*time.Second)
	f.submitChanges(ns1, f.signKeys(alice, ns1, false, "team"))
	f.submitChanges(ns1, f.signKeys(alice, ns1, true, "leaked"))
	advance(4 * time.Second)
}

// awaitKeys waits until all members are complete, and fails if one is complete without the keys of makeKeys.
func (f *guardedFleet) awaitKeys() {
	f.t.Helper()
	f.until(converge, "all have the changes", func() bool {
		complete := f.complete()
		for name, p := range f.procs {
			if p.ChangesMissing() == nil && p.keyState("team")+p.keyState("leaked") != "validrevoked" {
				f.t.Fatalf("%s is complete without the changes", name)
			}
		}
		return complete
	})
}

func TestNewFleetStarts(t *testing.T) {
	for name, c := range map[string]struct {
		age     time.Duration
		seeds   int
		members []string
		within  time.Duration
	}{
		"before its second director": {0, 2, []string{"ns1"}, 3500 * time.Millisecond},
		"with an agent":              {0, 1, []string{"ns1", "eu/a"}, 3500 * time.Millisecond},
		"long after its CA was made": {month, 2, []string{"ns1", "ns2", "eu/a"}, 12 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withGuardedFleet(t, c.age, c.seeds, func(f *guardedFleet) {
				f.start(c.members...)
				f.until(c.within, "all are complete", f.complete)
			})
		})
	}
}

// markNew records on the members' machines that the fleet has never run.
func (f *guardedFleet) markNew(members ...string) {
	for _, member := range members {
		if err := os.WriteFile(f.file(member+".stage"), fleetstage.New.Text(), 0o600); err != nil {
			f.t.Fatal(err)
		}
	}
}

func TestTheAgeOfItsCADoesNotAffectAnAgent(t *testing.T) {
	withGuardedFleet(t, time.Hour-20*time.Second, 1, func(f *guardedFleet) {
		f.markNew("eu/a")
		f.start("eu/a", "us/a")
		for _, when := range []string{"in the first hour", "after it"} {
			f.expectWaiting("eu/a", "us/a")
			if !f.procs["eu/a"].FleetIsBeingSetUp() || f.procs["us/a"].FleetIsBeingSetUp() {
				t.Errorf("%s, exactly the agent with the record must take the fleet for new", when)
			}
		}
	})
}

func TestAFleetIsNewOnlyOnce(t *testing.T) {
	for _, age := range []time.Duration{0, month} {
		withGuardedFleet(t, age, 1, func(f *guardedFleet) {
			f.seeds = append(f.seeds, "10.0.0.99:7946") // a director that never runs
			f.markNew("ns1", "eu/a")
			f.start("ns1", "eu/a")
			f.makeKeys()
			f.wipe("ns1", "eu/a")
			f.start("ns1", "eu/a")
			f.expectWaiting("ns1", "eu/a")
			if f.procs["eu/a"].FleetIsBeingSetUp() {
				f.t.Error("an agent that has lost its state would accept revoked keys")
			}
		})
	}
}

func TestOwnStateWithoutChangesNeedsNobody(t *testing.T) {
	withGuardedFleet(t, 0, 1, func(f *guardedFleet) {
		f.start("ns1", "eu/a")
		f.until(converge, "the fleet starts", f.complete)
		advance(time.Second)
		f.kill("ns1")
		f.kill("eu/a")
		f.start("eu/a")
		if err := f.procs["eu/a"].ChangesMissing(); err != nil {
			t.Error(err)
		}
	})
}

func TestEmptyMembersDoNotConfirmEachOther(t *testing.T) {
	withGuardedFleet(t, month, 2, func(f *guardedFleet) {
		f.start("ns1", "ns2", "eu/a")
		f.makeKeys()
		f.kill("ns2")
		f.wipe("ns1", "eu/a")
		f.start("eu/a")
		f.expectWaiting("eu/a")
		f.start("ns1")
		f.keeper("us/a", "") // does not wait
		f.expectWaiting("ns1", "eu/a")
		f.kill("us/a")

		ns1 := f.procs["ns1"]
		if err := ns1.SubmitChanges(f.signKeys(f.issueOperator("bob", 0), ns1, false, "k")); !errors.Is(err, changeset.ErrConflict) {
			t.Errorf("a change through a waiting director: %v", err)
		}
		memory := ns1.Memory()
		f.kill("ns1")
		f.kill("eu/a")
		f.start("ns1", "eu/a")
		if f.expectWaiting("ns1", "eu/a"); memory.Complete {
			t.Error("the saved state would end the wait after a restart")
		}
		f.start("ns2")
		f.awaitKeys()
	})
}

func TestStatusOfALostAgentShowsThatTheFleetIsNotNew(t *testing.T) {
	withGuardedFleet(t, 0, 1, func(f *guardedFleet) {
		f.start("ns1", "eu/a")
		f.makeKeys()
		memory := f.procs["ns1"].Memory()
		f.kill("eu/a")
		f.wipe("ns1")
		f.add("ns1", func(o *gossip.Options) { o.RequireChanges, o.Memory = true, memory })
		f.start("us/a")
		f.expectWaiting("ns1", "us/a")
		f.start("eu/a")
		f.awaitKeys()
	})
}

func TestUpgradedDirectorWithoutChangesNeedsNobody(t *testing.T) {
	withGuardedFleet(t, month, 2, func(f *guardedFleet) {
		f.add("ns1", func(o *gossip.Options) {
			o.RequireChanges, o.Memory.Complete, o.Seeds = true, true, gossip.StaticSeeds(f.seeds...)
		})
		f.until(4*time.Second, "it is complete", f.complete)
	})
}

func TestChangesOutliveTheirSigner(t *testing.T) {
	withGuardedFleet(t, 0, 1, func(f *guardedFleet) {
		f.start("ns1", "eu/a")
		f.makeKeys()
		for _, member := range []string{"ns1", "eu/a"} {
			f.wipe(member)
			f.start(member)
			f.awaitKeys()
			advance(time.Second)
		}

		f.kill("ns1")
		f.seeds = []string{f.addrs["eu/a"].String()}
		f.start("eu/b")
		f.awaitKeys()
		f.start("us/a")
		f.expectWaiting("us/a")
	})
}

func TestBackdatedKeysAreRefusedAfterRecovery(t *testing.T) {
	withGuardedFleet(t, 0, 1, func(f *guardedFleet) {
		f.start("ns1")
		f.makeKeys()
		ns1 := f.procs["ns1"]
		thief := f.issueOperator("thief", time.Second)
		key, revocation := f.signKeys(thief, ns1, false, "k"), f.signKeys(thief, ns1, true, "team")
		advance(11 * time.Minute)
		f.start("eu/a", "eu/b")
		f.awaitKeys()
		f.until(converge, "all join", f.allAlive)
		eu := f.procs["eu/a"]
		for _, err := range []error{ns1.SubmitChanges(revocation), ns1.RestoreChanges(revocation, true), ns1.RestoreChanges(key, true)} {
			if !errors.Is(err, fleet.ErrRefused) {
				t.Errorf("a former operator's request: %v", err)
			}
		}
		eu.PushUnverified(key)
		advance(time.Second)
		eu.PushUnverified(revocation)
		f.until(converge, "a revocation that only an agent knew spreads", f.everywhere("team", "revoked"))
		if !f.everywhere("k", "unknown")() {
			t.Error("a backdated key was accepted")
		}
	})
}

func TestRestoreEndsTheWaitAndKeepsLaterRevocations(t *testing.T) {
	withGuardedFleet(t, month, 2, func(f *guardedFleet) {
		f.start("ns1", "ns2", "eu/a")
		f.makeKeys()
		set, _ := f.procs["ns1"].ChangeSet()
		backup, _ := set.Page(changeset.Key, 0, 1<<20)
		f.submitChanges(f.procs["ns1"], f.signKeys(f.issueOperator("bob", time.Second), f.procs["ns1"], true, "team"))
		advance(time.Second)
		f.wipe("ns1", "ns2")
		f.kill("eu/a")
		advance(month)

		for i := range backup {
			backup[i].At = time.Now()
		}
		batch, err := changeset.Sign(f.issueOperator("carol", 0), backup...)
		if err != nil {
			t.Fatal(err)
		}
		f.start("ns1", "us/a")
		if err := f.procs["ns1"].RestoreChanges(&batch, false); err != nil {
			t.Fatal(err)
		}
		f.expectWaiting("ns1", "us/a")
		if err := f.procs["ns1"].RestoreChanges(new(changeset.Batch), true); err != nil {
			t.Fatal(err)
		}
		f.awaitKeys()
		advance(time.Second)
		f.kill("ns1")
		f.start("ns1", "eu/a") // with its own state, the director takes only revocations of former operators
		f.until(converge, "the survivor's revocation spreads", f.everywhere("team", "revoked"))
	})
}
