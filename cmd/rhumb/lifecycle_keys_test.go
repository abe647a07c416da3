package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operatorport"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// This file has the steps of a lifecycle that change keys.

// lifecycleIDs are few, so that revoked IDs are used again.
var lifecycleIDs = []string{"alice", "bob", "carol", "dave"}

// changeReport holds the fields that the commands' JSON outputs have in common.
type changeReport struct {
	Token   string           `json:"token"`
	Applied bool             `json:"applied"`
	Fleet   *access.Delivery `json:"fleet"`
}

// canChange reports whether the operator's commands have something to work on. rhumb serve needs only its files.
func (l *lifecycle) canChange() bool {
	hasMember := l.first().daemon != nil && l.first().hasState
	return hasMember || !l.isFleet()
}

// change runs a command that must give a key the state that next returns, or fail if it is not legal or has no target.
func (l *lifecycle) change(line, id string, legal bool, next func(token string) modelKey) {
	if !legal || !l.canChange() {
		l.mustFail(line)
		l.seen["refused command"]++
		return
	}
	report := l.runChange(line)
	if report.Token != "" {
		l.tokens = append(l.tokens, issuedToken{report.Token, id, l.step})
	}
	l.addVersion(id, next(report.Token))
	l.believe(report)
	l.seen[l.operation]++
}

// runChange runs a command whose change must be stored. It may fail only by naming an agent that has not applied it.
func (l *lifecycle) runChange(line string) (report changeReport) {
	r := l.run(l.first(), line+" -o json")
	if err := json.Unmarshal([]byte(r.stdout), &report); err != nil {
		l.t.Fatalf("rhumb %s: %v", line, r)
	}
	isPending := report.Fleet != nil && slices.ContainsFunc(report.Fleet.Agents, func(a access.AgentDelivery) bool { return a.State == access.Pending })
	if isPending != (r.code != exitOK) {
		l.t.Fatalf("rhumb %s: the exit code contradicts the report: %v", line, r)
	}
	return report
}

// believe holds each gateway that a command names as having applied its change to the latest version, at once.
func (l *lifecycle) believe(report changeReport) {
	if !l.isFleet() {
		if isRunning := l.first().daemon != nil; report.Applied != isRunning {
			l.t.Fatalf("applied is %v, but running is %v", report.Applied, isRunning)
		}
		l.first().confirmed = l.latest()
		return
	}
	for _, m := range l.members {
		applied := slices.ContainsFunc(report.Fleet.Agents, func(a access.AgentDelivery) bool {
			return a.Region == m.region && a.State == access.Applied
		})
		accepted := m == l.first() && l.canChange()
		if applied || accepted {
			m.confirmed = l.latest()
		}
		if !applied {
			l.note("  not applied in %s", m.region)
			l.seen["change that misses a gateway"]++
		}
	}
}

// nextLimit returns a limit that no key has had, and that the checks never reach.
func (l *lifecycle) nextLimit() string {
	l.serial++
	return strconv.Itoa(1_000_000 + l.serial)
}

// pickID usually returns an ID that has a key, or one that has none if exists is false. Sometimes it does the opposite.
func (l *lifecycle) pickID(exists bool) string {
	all := slices.Concat(lifecycleIDs, slices.Sorted(maps.Keys(l.keys())))
	fitting := slices.DeleteFunc(slices.Clone(all), func(id string) bool { return l.hasKey(id) != exists })
	if len(fitting) == 0 || l.oneIn(8) {
		return pickOne(l, all)
	}
	return pickOne(l, fitting)
}

func (l *lifecycle) hasKey(id string) bool {
	_, has := l.keys()[id]
	return has
}

func (l *lifecycle) create() {
	id, limit := l.pickID(false), l.nextLimit()
	l.change("keys create "+id+" --requests-per-minute "+limit, id, !l.hasKey(id), func(token string) modelKey {
		return modelKey{token: token, limit: limit}
	})
}

func (l *lifecycle) limit() {
	id := l.pickID(true)
	k := l.keys()[id]
	k.limit = l.nextLimit()
	l.change("keys limit "+id+" --requests-per-minute "+k.limit, id, l.hasKey(id), func(string) modelKey { return k })
}

func (l *lifecycle) rotate() {
	id, grace := l.pickID(true), pickOne(l, []time.Duration{0, 7 * 24 * time.Hour})
	old, graceEnd := l.keys()[id], time.Now().Add(grace)
	l.change(fmt.Sprintf("keys rotate %s --grace %v", id, grace), id, l.hasKey(id), func(token string) modelKey {
		return modelKey{token: token, limit: old.limit, previous: old.token, graceEnd: graceEnd}
	})
}

func (l *lifecycle) revoke() {
	id := pickOne(l, slices.Sorted(maps.Keys(l.keys())))
	if !l.canChange() {
		l.revokeThroughOthers(id)
		return
	}
	l.change("keys revoke "+id, id, true, func(string) modelKey { return modelKey{} })
}

// revokeThroughOthers revokes a key while the operator's own member cannot. That must work if any other member with
// state can be reached.
func (l *lifecycle) revokeThroughOthers(id string) commandResult {
	canTake := func(m *testMachine) bool { return m.hasState && l.isolated != m && l.isolated != l.first() }
	r := l.run(l.first(), "keys revoke "+id+" -o json")
	var report changeReport
	if json.Unmarshal([]byte(r.stdout), &report) != nil {
		if r.code == exitOK || slices.ContainsFunc(l.running(), canTake) {
			l.t.Fatalf("no other member took the revocation: %v", r)
		}
		return r
	}
	l.addVersion(id, modelKey{})
	l.believe(report)
	l.seen[l.operation]++
	return r
}

func TestRevokingWhileTheFirstMachineIsDown(t *testing.T) {
	slowtest.SkipSlow(t, "TestKeyLifecycle runs the same fleet")
	prepareLifecycles(t)
	// Without a director, the command cannot know that the first machine's gateway is down too.
	for director, wantCode := range map[string]int{"ns2": exitOK, "": exitFailed} {
		virtualtime.Test(t, func(t *testing.T) {
			l := newLifecycle(t, 1)
			l.machines[1].director, l.machines[2].director = director, ""
			l.start(l.first())
			l.settle()
			l.create()
			l.found(l.machines)
			l.observe(6 * time.Second) // the directors save which members exist
			id := slices.Collect(maps.Keys(l.keys()))[0]
			l.stop(l.first())
			l.mustFail("keys revoke " + id + " --admin " + defaultAdminAddr)
			if r := l.revokeThroughOthers(id); r.code != wantCode {
				t.Errorf("with the second director %q: %v", director, r)
			}
			for _, m := range l.running() {
				if m.confirmed != l.latest() {
					t.Errorf("the revocation was not applied in %s", m.region)
				}
			}
			l.checkGateways()
			l.checkGossipPort(l.machines[1])
			l.first().confirmed = l.latest()
			l.startMembers()
			l.checkGateways()
		})
	}
}

// checkGossipPort checks that a member's gossip port admits only operators, and takes only revocations from them.
func (l *lifecycle) checkGossipPort(m *testMachine) {
	keys := scaffold.Dir("fleet").Keys()
	roots, err := fleet.LoadRoots(keys.FleetCert())
	l.must(err)
	role, name := fleet.RoleRegion, m.region
	if m.director != "" {
		role, name = fleet.RoleDirector, m.director
	}
	connect := func(as, to string) *fleetstore.Store {
		id, err := fleet.LoadIdentity(as+".pem", as+".key", roots, time.Now())
		l.must(err)
		return &fleetstore.Store{Signer: id, Client: adminclient.Over(operatorport.Transport(id, roots, role, to), m.addr.String()+":7946")}
	}
	ctx := l.t.Context()
	if _, err := access.CreateKey(ctx, connect(keys.Operator(), name), keyring.Key{ID: "new"}); !adminclient.HasStatus(err, http.StatusForbidden) {
		l.t.Errorf("creating a key: %v", err)
	}
	if _, err := connect(keys.Operator(), "another").Coverage(ctx); err == nil {
		l.t.Error("the operator accepts another member than the one that it called")
	}
	if _, err := connect(filepath.Join(m.home, "member", m.region), name).Coverage(ctx); err == nil {
		l.t.Error("a region passes for an operator")
	}
}

// importFile imports one new key. The file also has the keys with which the fleet began, which must change nothing,
// whatever has happened to them since. Sometimes the file has another pepper, so that no gateway could accept the key.
func (l *lifecycle) importFile() {
	dir := l.t.TempDir()
	file, limit := filepath.Join(dir, home.KeysName), l.nextLimit()
	id, hasFleetsPepper := "imported-"+limit, !l.oneIn(5)
	if hasFleetsPepper {
		for _, name := range []string{home.KeysName, home.PepperName} {
			text, err := os.ReadFile(filepath.Join(home.DefaultFleetDir, scaffold.KeysDir, name))
			l.must(err)
			l.must(os.WriteFile(filepath.Join(dir, name), text, 0o600))
		}
	}
	var made changeReport
	r := l.mustRun(l.first(), fmt.Sprintf("keys create %s --requests-per-minute %s --keys %s -o json", id, limit, file))
	l.must(json.Unmarshal([]byte(r.stdout), &made))
	if made.Applied {
		l.t.Fatalf("no gateway reads the file, but one is said to have applied it: %v", r)
	}
	l.tokens = append(l.tokens, issuedToken{made.Token, id, l.step})
	l.change("keys import "+file, id, hasFleetsPepper, func(string) modelKey { return modelKey{token: made.Token, limit: limit} })
}
