package main

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// whileGrowing runs a test with rhumb serve. The test calls join for rhumb init and join, and then switchOver for rhumb run.
func whileGrowing(t *testing.T, test func(s storeSuite, join, switchOver func())) {
	prepareLifecycles(t)
	virtualtime.Test(t, func(t *testing.T) {
		s := storeSuite{newLifecycle(t, 1)}
		s.startMembers()
		join := func() { s.admit("init --invite --zone inference.test"+s.first().initFlags(), s.first()) }
		test(s, join, func() {
			s.stop(s.first())
			s.founded = time.Now()
			seedMachines(s.latest(), s.first())
			s.startMembers()
		})
	})
}

func TestChangesAfterInitHoldInTheFleet(t *testing.T) {
	whileGrowing(t, func(s storeSuite, join, switchOver func()) {
		tokens := map[string]string{}
		for _, id := range []string{"revoked", "rotated", "graced", "suspended", "reused", "kept", "by-hand"} {
			tokens[id] = s.expect("keys create "+id, exitOK)
		}
		s.expect("routes set old llama", exitOK)
		s.expect("prices set llama --input 1 --output 1", exitOK)
		join()

		s.expect("keys revoke revoked", exitOK, "The new fleet gets the changes too")
		s.expect("keys disable suspended", exitOK)
		s.expect("keys revoke reused", exitOK)
		s.expect("teams set lab --budget 5", exitOK)
		s.expect("prices set llama --input 2 --output 3", exitOK)
		s.expect("routes remove old", exitOK)
		s.expect("routes set chat llama", exitOK)
		s.applies("keys: [{id: legacy, sha256: sk-legacy}]", "", exitOK)
		valid := []string{
			tokens["kept"], tokens["graced"], s.expect("keys rotate graced --grace 1h", exitOK), s.expect("keys rotate rotated", exitOK),
			s.expect("keys create reused", exitOK), s.expect("keys create new --team lab", exitOK), "sk-legacy",
		}
		s.must(keysfile.Remove(filepath.Join(s.first().home, home.KeysName), "by-hand"))
		exported := s.expect("export", exitOK)
		switchOver()

		holds := func() {
			s.t.Helper()
			s.gets(http.StatusOK, valid...)
			s.gets(http.StatusUnauthorized, tokens["revoked"], tokens["rotated"], tokens["suspended"], tokens["reused"], tokens["by-hand"])
			s.applies(exported, "--dry-run", exitOK, "no changes", "kept without --prune: key default no changes")
		}
		holds()
		s.backUp()
		s.restoreFromNothing()
		holds()
	})
}

func TestFirstKeyAfterInitHoldsInTheFleet(t *testing.T) {
	whileGrowing(t, func(s storeSuite, join, switchOver func()) {
		join()
		token := s.expect("keys create alice", exitOK)
		switchOver()
		s.gets(http.StatusOK, token)

		// The gateway's files no longer count.
		s.must(keysfile.Remove(filepath.Join(s.first().home, home.KeysName), "alice"))
		s.stop(s.first())
		s.startMembers()
		s.gets(http.StatusOK, token)
	})
}

func TestMemberDoesNotStartWithoutAnUnsignedRevocation(t *testing.T) {
	whileGrowing(t, func(s storeSuite, join, switchOver func()) {
		token := s.expect("keys create alice", exitOK)
		join()
		s.must(os.Rename(home.DefaultFleetDir, "unreadable"))
		s.expect("keys revoke alice", exitOK, "warning: the new fleet lacks changes")
		s.expect("run", exitFailed, "key alice", "run rhumb init again")
		s.must(os.Rename("unreadable", home.DefaultFleetDir))
		s.expect("init", exitOK, "The new fleet gets the changes too")
		s.must(os.Rename(home.DefaultFleetDir, "unreadable"))
		switchOver()
		s.gets(http.StatusUnauthorized, token)
	})
}

func TestRevocationReachesAMemberThatRunsBesideTheGateway(t *testing.T) {
	whileGrowing(t, func(s storeSuite, join, _ func()) {
		token := s.expect("keys create alice", exitOK)
		join()
		s.spawn(s.first(), "run")
		<-time.After(10 * time.Second) // its daemons find each other
		s.expect("keys revoke alice", exitOK, "applied by rhumb serve", "applied in us")
		s.founded = time.Now()
		s.gets(http.StatusUnauthorized, token)
	})
}

func TestChangesAfterInitReachAMachineThatRanFirst(t *testing.T) {
	whileGrowing(t, func(s storeSuite, _, _ func()) {
		us, eu := s.machines[0], s.machines[1]
		eu.director = "ns2"
		leaked := s.expect("keys create leaked", exitOK)
		s.admit("init --invite --zone inference.test"+us.initFlags()+eu.initFlags(), us, eu)
		eu.daemon = s.spawn(eu, "run")
		<-time.After(10 * time.Second)
		s.expect("keys revoke leaked", exitOK)
		next := s.expect("keys create next", exitOK)
		s.stop(us)
		s.founded = time.Now()
		s.start(us)
		<-time.After(time.Minute)
		s.expectStatus(leaked, http.StatusUnauthorized, us, eu)
		s.expectStatus(next, http.StatusOK, us, eu)
	})
}

func TestChangesAfterInitReachTheFilesToDeploy(t *testing.T) {
	whileGrowing(t, func(s storeSuite, _, _ func()) {
		s.expect("keys create leaked", exitOK)
		s.expect("init --deploy copy --from-serve --zone inference.test"+s.first().initFlags(), exitOK)
		s.expect("keys revoke leaked", exitOK, "when you deploy")
		s.expect("keys create next", exitOK)
		keys, err := keysfile.Load(filepath.Join(home.DefaultFleetDir, "machines", s.first().region, home.KeysName))
		if ids := mapSlice(keys, func(k keyring.Key) string { return k.ID }); err != nil || !slices.Equal(ids, []string{"default", "next"}) {
			s.t.Errorf("got %v, %v", ids, err)
		}
	})
}
