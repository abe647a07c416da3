package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestKeySetWarnings(t *testing.T) {
	now := time.Unix(1e9, 0)
	report := func(agent string, hash uint64, age time.Duration) core.Report {
		region, _, _ := strings.Cut(agent, "/")
		return core.Report{Heard: now.Add(-age), Status: &core.Status{Region: core.RegionID(region), Agent: core.AgentID(agent), Access: core.Access{Keys: hash << 32}}}
	}
	reports := []core.Report{report("eu/a", 1, 0), report("us/a", 1, 0), report("us/without-a-hash", 0, 0), report("us/stopped", 3, time.Minute)}
	if got := keySetWarnings(core.NewSnapshot(reports), now); got != nil {
		t.Errorf("got %q for live agents that agree", got)
	}
	got := keySetWarnings(core.NewSnapshot(append(reports, report("ap/a", 2, 0))), now)
	if want := "(set 00000001 at eu/a, us/a; set 00000002 at ap/a)"; len(got) != 1 || !strings.Contains(got[0], want) {
		t.Errorf("got %q, want a warning with %q", got, want)
	}
}

func TestAccessProblems(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	d := m.director(m.options())
	eu, us := m.agent("eu-west", dublin, serves("llama", 8, 0)), m.agent("us-east", virginia, serves("llama", 8, 0))
	same := core.Access{Changes: 1, Keys: 1, Routes: 1, Audiences: 1}
	eu.publish(t, func(s *core.Status) { s.Access = same })
	expect := func(problem accessProblem, want string, access core.Access) {
		t.Helper()
		us.publish(t, func(s *core.Status) { s.Access = access })
		rhumbtest.Eventually(t, waitLimit, func() bool {
			found := d.accessProblems()[problem]
			return len(found) == 1 && strings.Contains(found[0], want) && slices.Contains(d.accessWarnings(), found[0])
		}, "a warning with "+want)
	}
	expect(keysDiffer, "different key sets", core.Access{Changes: 1, Keys: 1, Routes: 1, Audiences: 2})
	expect(routesDiffer, "different model routes", core.Access{Changes: 1, Keys: 1, Routes: 2})
	if found := d.accessProblems()[keysDiffer]; found != nil {
		t.Errorf("got %q for an agent that reports no audiences", found)
	}
	expect(keysDiffer, "different key sets", core.Access{Changes: 1, Keys: 2, Routes: 1})
	if found := d.accessWarnings(); len(found) != 1 {
		t.Errorf("got %q, want only the keys to differ", found)
	}

	alice := must(m.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "alice"}, time.Now()))
	revocation := changeset.Change{Kind: changeset.Key, Name: "k", Remove: true}
	limit := changeset.Change{Kind: changeset.Key, Name: "k", Record: []byte(`{}`)}
	revocation.Follow(nil, "ns1", time.Now())
	limit.Follow(nil, "ns2", time.Now())
	if err := d.gossip.SubmitChanges(new(must(changeset.Sign(alice, revocation, limit)))); err != nil {
		t.Fatal(err)
	}
	expect(changesConflict, "the key k was changed concurrently: the removal by alice", same)
	expect(agentsUncovered, "cannot read", core.Access{Changes: 1, Unusable: 1})
	expect(changesUnsaved, "us-east/", core.Access{Changes: 1, Unsaved: true})
}
