package main

import (
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// onTwoRegions runs a test against a fleet of the regions us and eu, which gets its settings from files.
func onTwoRegions(t *testing.T, test func(s storeSuite, us, eu *testMachine)) {
	prepareLifecycles(t)
	virtualtime.Test(t, func(t *testing.T) {
		s := storeSuite{newLifecycle(t, 1)}
		s.machines[1].director = ""
		s.startMembers()
		s.found(s.machines[:2])
		test(s, s.machines[0], s.machines[1])
	})
}

// configure replaces a daemon's own settings, and waits for longer than their reload takes.
func (s storeSuite) configure(m *testMachine, role, settings string) {
	writeText(s.t, filepath.Join(m.home, home.MemberName, role+".own.yaml"), settings)
	<-time.After(5 * time.Second)
}

// statusShows checks that rhumb status has all the wanted texts, and none of the others.
func (s storeSuite) statusShows(wanted []string, unwanted ...string) {
	s.t.Helper()
	got := strings.Join(strings.Fields(s.run(s.first(), "status").stdout), " ")
	has := func(text string) bool { return strings.Contains(got, text) }
	if slices.ContainsFunc(unwanted, has) || slices.ContainsFunc(wanted, func(text string) bool { return !has(text) }) {
		s.t.Fatalf("the status is %s\nwant %q without %q", got, wanted, unwanted)
	}
}

func TestDrainBySettingLastsUntilItIsRemoved(t *testing.T) {
	onTwoRegions(t, func(s storeSuite, us, eu *testMachine) {
		const drained = "agent: {draining: true}"
		token := s.expect("keys create alice", exitOK)
		s.configure(eu, "agent", drained)
		s.statusShows([]string{"eu draining", "agent.draining"})
		s.expect("undrain eu", exitUsage, "remove that setting")

		s.configure(us, "agent", drained)
		s.statusShows([]string{"Only drained regions serve"}, "critical")
		s.gets(http.StatusOK, token)
		s.configure(us, "agent", "")

		s.stop(eu)
		<-time.After(time.Minute)
		s.statusShows([]string{"eu draining"}, "critical", "warning")
		s.stop(us)
		s.start(us)
		<-time.After(time.Minute)
		s.statusShows([]string{"eu draining"}, "critical", "warning", eu.addr.String())
		s.expect("usage --strict", exitOK, "alice")
		s.startMembers()
		s.statusShows([]string{"eu draining"})

		s.configure(eu, "agent", "")
		s.statusShows(nil, "draining")
		s.stop(eu)
		<-time.After(time.Minute)
		s.statusShows([]string{"critical", "eu lost"})
	})
}

func TestRegionThatIsDrainedAndRemovedIsForgotten(t *testing.T) {
	onTwoRegions(t, func(s storeSuite, us, eu *testMachine) {
		s.configure(eu, "agent", "agent: {draining: true}")
		s.stop(eu, us) // a day of a running fleet takes minutes
		<-time.After(25 * time.Hour)
		s.start(us)
		<-time.After(time.Minute)
		s.statusShows([]string{"us ready"}, "eu ", "critical", "warning")
		s.startMembers()
		s.statusShows([]string{"eu draining"})
	})
}

func TestRefusedSettingHoldsBackNoKey(t *testing.T) {
	for name, mistake := range map[string]string{
		"wrong value": "agent: {models: [{name: m, queue_wait: 30}]}", "unknown": "agnet: {}", "needs a restart": "agent: {learn_slots: false}",
	} {
		t.Run(name, func(t *testing.T) {
			onTwoRegions(t, func(s storeSuite, us, _ *testMachine) {
				setting := "policy_file: " + absolute("access.yaml") + "\n"
				s.writeAccess("keys: [{id: a, sha256: sk-a}, {id: b, sha256: sk-b}]")
				s.configure(us, "agent", setting)
				s.configure(us, "agent", setting+mistake)
				s.gets(http.StatusOK, "sk-a", "sk-b")
				s.writeAccess("keys: [{id: a, sha256: sk-a}]")
				s.awaitStatus(http.StatusUnauthorized, "sk-b")
				s.gets(http.StatusOK, "sk-a")
				s.statusShows([]string{"The previous configuration stays in effect"})
			})
		})
	}
}

func TestLaggingRegionUndoesNothingAndIsNamed(t *testing.T) {
	const (
		before = "prices: [{model: llama, input: 1, output: 1}]\nteams: [{name: lab, limits: {budget: 3}}]\nkeys: [{id: a, sha256: sk-a}]\n"
		named  = "give all of them the same"
	)
	onTwoRegions(t, func(s storeSuite, us, eu *testMachine) {
		sync := func(m *testMachine, policy string) {
			s.writeAccess(policy)
			writeText(s.t, m.region+".yaml", s.fileText("access.yaml"))
			s.configure(m, "agent", "policy_file: "+absolute(m.region+".yaml"))
		}
		sync(eu, before)
		for _, after := range []string{
			strings.Replace(before, "input: 1", "input: 2", 1), strings.Replace(before, "budget: 3", "budget: 4", 1),
			before + "routes: [{name: gpt, model: llama}]", before + "only_models: [llama]", strings.ReplaceAll(before, "a, sha256: sk-a", "b, sha256: sk-b"),
		} {
			sync(us, before)
			s.statusShows(nil, named)
			sync(us, after)
			s.statusShows([]string{named, "at eu/"})
		}
		s.stop(eu)
		s.startMembers()
		s.gets(http.StatusUnauthorized, "sk-a")
		s.gets(http.StatusOK, "sk-b")
	})
}

func TestBillKnowsThePricesOfThePolicyFile(t *testing.T) {
	onTwoRegions(t, func(s storeSuite, us, _ *testMachine) {
		s.writeAccess("prices: [{model: other, input: 1, output: 1}]\nkeys: [{id: a, sha256: sk-a}]")
		for _, role := range []string{"agent", "director"} {
			s.configure(us, role, "policy_file: "+absolute("access.yaml"))
		}
		s.gets(http.StatusOK, "sk-a")
		s.expect("usage", exitOK, "llama", "no price")
	})
}

func TestCommandKeepsTheLimitsOfAFileTeamThatNoAgentLists(t *testing.T) {
	onTwoRegions(t, func(s storeSuite, us, _ *testMachine) {
		s.writeAccess("teams: [{name: lab, limits: {tokens_per_month: 9}}]")
		s.configure(us, "director", "policy_file: "+absolute("access.yaml"))
		s.expect("teams set lab --tokens-per-day 5", exitOK, "tokens_per_day=5,tokens_per_month=9")
	})
}
