package main

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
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
		for _, id := range []string{"revoked", "rotated", "graced", "suspended", "reused", "kept"} {
			tokens[id] = s.expect("keys create "+id, exitOK)
		}
		listed := filepath.Join(s.first().home, home.KeysName)
		for _, id := range []string{"by-hand", "listed"} {
			tokens[id] = s.expect("keys create "+id+" --keys "+listed, exitOK)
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
		valid = append(valid, tokens["listed"], s.expect("keys create added --keys "+listed, exitOK))
		s.removeFromFile(listed, "by-hand")
		exported := s.expect("export", exitOK)
		switchOver()

		holds := func() {
			s.t.Helper()
			s.gets(http.StatusOK, valid...)
			s.gets(http.StatusUnauthorized, tokens["revoked"], tokens["rotated"], tokens["suspended"], tokens["reused"], tokens["by-hand"])
			s.applies(exported, "--dry-run --prune", exitOK, "no changes")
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
		s.stop(s.first())
		for _, key := range []string{"fleet.key", "operator.key"} {
			if file := filepath.Join(s.first().home, changefile.IdentityName, key); !home.IsAbsent(file) {
				s.t.Errorf("the member can still read %s", file)
			}
		}
		s.expect("serve --backend "+engineURL, exitUsage, "have moved to a fleet")
		s.remove(filepath.Join(s.first().home, changefile.Name))
		s.startMembers()
		s.gets(http.StatusOK, token)
	})
}

func TestRevocationAfterInitNeedsNoFleetDirectory(t *testing.T) {
	whileGrowing(t, func(s storeSuite, join, switchOver func()) {
		token, kept := s.expect("keys create alice", exitOK), s.expect("keys create default", exitOK)
		join()
		own := filepath.Join(s.first().home, changefile.IdentityName, "fleet.pem")
		if !home.SameContent(own, scaffold.Dir(home.DefaultFleetDir).Keys().FleetCert()) {
			s.t.Error("the fleet has another CA than the gateway")
		}
		if !home.IsAbsent(filepath.Join(home.DefaultFleetDir, scaffold.TokenFile)) {
			s.t.Error("growing has created an API key")
		}
		s.must(os.Rename(home.DefaultFleetDir, "unreadable"))
		s.expect("keys revoke alice", exitOK)
		switchOver()
		s.gets(http.StatusUnauthorized, token)
		s.gets(http.StatusOK, kept)
	})
}

// removeFromFile removes a key from a keys file, as an operator would with an editor.
func (s storeSuite) removeFromFile(path, id string) {
	file, err := keysfile.Open(path)
	s.must(err)
	writeText(s.t, path, string(file.Copy(map[string]*keyring.Key{id: nil})))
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
		listed := " --keys " + filepath.Join(s.first().home, home.KeysName)
		for _, id := range []string{"early", "leaked", "kept"} {
			s.expect("keys create "+id+listed, exitOK)
		}
		s.expect("keys revoke early", exitOK)
		s.expect("init --deploy copy --from-serve --zone inference.test"+s.first().initFlags(), exitOK, "including keys")
		s.expect("keys revoke leaked", exitOK, "rhumb restore FILE")
		s.expect("keys create next", exitOK)
		copied, err := backup.ReadCopy(home.DefaultFleetDir)
		if err != nil || len(copied) != 3 {
			s.t.Errorf("the operator's copy has %v, %v", copied, err)
		}
		keys, err := keysfile.Load(filepath.Join(home.DefaultFleetDir, "machines", s.first().region, home.KeysName))
		if ids := mapSlice(keys, func(k keyring.Key) string { return k.ID }); err != nil || !slices.Equal(ids, []string{"kept"}) {
			s.t.Errorf("got %v, %v", ids, err)
		}
	})
}
