package agent

import (
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// change submits an operator's change to the director. A nil record removes.
func (m *members) change(kind, name string, record any) {
	m.t.Helper()
	alice, err := m.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "alice"}, time.Now())
	if err != nil {
		m.t.Fatal(err)
	}
	c := changeset.Change{Kind: kind, Name: name, Remove: record == nil}
	if record != nil {
		_ = c.SetRecord(record)
	}
	set, _ := m.director.ChangeSet()
	var current []changeset.Change
	for _, e := range set.Current(kind, name) {
		current = append(current, e.Change)
	}
	c.Follow(current, "ns1", time.Now())
	batch, err := changeset.Sign(alice, c)
	if err == nil {
		err = m.director.SubmitChanges(&batch)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

func TestChangesOverrideFiles(t *testing.T) {
	dir := t.TempDir()
	inVirtualTime(t, func(m *members) {
		m.count = 1
		m.change(changeset.Key, "leaked", nil) // before the agent starts
		o, pods := m.options("eu-west", "v1", "v2")
		o.Keys, o.Routes = ringOf(m.t, "leaked", "team", "future"), []names.Route{alias("chat", "v1", "")}
		o.Gossip.ChangesFile = filepath.Join(dir, "changes")
		s := m.start(o, pods)
		expect := func(what, key string, status int, model string) {
			m.t.Helper()
			res, text, err := s.do(http.MethodPost, s.url("/v2/models/chat/generate"), unaryPrompt("", 1), "X-Api-Key", tokenOf(key))
			if err != nil || res.StatusCode != status || res.Header.Get("Rhumb-Model") != model {
				m.t.Fatalf("%s: got %v, %s, %v; want %d from %q", what, res, text, err, status, model)
			}
		}
		change := func(kind, name string, record any) core.Access {
			m.change(kind, name, record)
			<-time.After(2 * time.Second)
			return m.director.Snapshot().Reports[0].Status.Access
		}
		expect("the first request after the start", "leaked", 401, "")
		expect("a key and a route from files", "team", 200, "v1")

		first := change(changeset.Key, "new", keyring.Key{Hash: keyring.Hash(nil, "secret"), Unpeppered: true})
		expect("a key made without the pepper", "new", 200, "v1")
		if got := change(changeset.Route, "chat", alias("chat", "v2", "")); got.Routes == first.Routes || got.Keys != first.Keys {
			m.t.Errorf("after a change of route the agent reports %+v, and before %+v", got, first)
		}
		expect("the operator's route", "team", 200, "v2")

		future := struct {
			Hash             [keyring.HashSize]byte
			LaterRestriction bool
		}{o.Keys.Named("future").Hash, true}
		change(changeset.Key, "future", future)
		expect("a restriction that this release lacks", "future", 401, "")
		unusable := alias("chat", "v1", "")
		unusable.Host = "no label"
		before := change(changeset.Route, "chat", unusable)
		expect("an unusable route", "team", 200, "v2")

		if err := s.Reload(o); err != nil {
			m.t.Fatal(err)
		}
		expect("a revoked key after a reload", "leaked", 401, "")
		expect("the operator's route after a reload", "new", 200, "v2")
		if got := s.Status().Access; got != before || got.Unusable != 2 {
			m.t.Errorf("after a reload the agent reports %+v, and before %+v", got, before)
		}
		if got := change(changeset.Route, "chat", nil); got.Routes != first.Routes {
			m.t.Errorf("with the configured route again, the agent reports %+v, and at first %+v", got, first)
		}
		expect("the configured route", "team", 200, "v1")

		change(changeset.Key, "team", keyring.Key{Hash: o.Keys.Named("team").Hash, FromFile: true, Models: []core.ModelName{"other"}})
		expect("an operator's settings for a key of the file", "team", 403, "")
		o.Keys = ringOf(m.t, "leaked")
		if err := s.Reload(o); err != nil {
			m.t.Fatal(err)
		}
		expect("that key after its removal from the file", "team", 401, "")
	})
}

func TestAgentWithoutStateJudgesNoKey(t *testing.T) {
	testAgentWithoutState(t, fleetstage.Established, 0, 503)
}

func TestAgentOfANewFleetUsesItsFileButIsNotReady(t *testing.T) {
	testAgentWithoutState(t, fleetstage.New, time.Hour, 200)
}

// testAgentWithoutState checks an agent of a fleet of the given stage and age. waiting is the status for the keys of its file.
func testAgentWithoutState(t *testing.T, stage fleetstage.Stage, age time.Duration, waiting int) {
	t.Helper()
	stageFile := filepath.Join(t.TempDir(), fleetstage.Name)
	if err := os.WriteFile(stageFile, stage.Text(), 0o600); err != nil {
		t.Fatal(err)
	}
	inFleetOfAge(t, age, func(m *members) {
		m.count = 1
		m.change(changeset.Key, "leaked", nil)
		var reachable atomic.Bool
		o, pods := m.options("eu-west", "v1")
		seeds := o.Gossip.Seeds()
		o.Gossip.RequireChanges, o.Gossip.StageFile = true, stageFile
		o.Gossip.Seeds = func() []string {
			if reachable.Load() {
				return seeds
			}
			return nil
		}
		s := m.start(o, pods)
		expect := func(when string, ready bool, leaked, team, health int) {
			t.Helper()
			<-time.After(20 * time.Second)
			for key, want := range map[string]int{"leaked": leaked, "team": team} {
				res, text, err := s.do(http.MethodPost, s.url("/v2/models/v1/generate"), unaryPrompt("", 1), "X-Api-Key", tokenOf(key))
				if err != nil || res.StatusCode != want {
					m.t.Errorf("%s, the key %s gets %v, %s, %v; want %d", when, key, res, text, err, want)
				}
			}
			for path, want := range map[string]int{"/rhumb/health": health, "/health": team} {
				if res, _, err := s.do(http.MethodGet, s.url(path), ""); err != nil || res.StatusCode != want {
					m.t.Errorf("%s, %s gives %v, %v; want %d", when, path, res, err, want)
				}
			}
			if err := s.checkChanges(); (err == nil) != ready {
				m.t.Errorf("%s, the check for readiness gives %v", when, err)
			}
		}
		expect("without keys", true, 200, 200, 200)
		o.Keys = ringOf(m.t, "leaked", "team")
		if err := s.Reload(o); err != nil {
			m.t.Fatal(err)
		}
		expect("with keys but no changes", false, waiting, waiting, 503)
		reachable.Store(true)
		expect("with the changes", true, 401, 200, 200)
	})
}
