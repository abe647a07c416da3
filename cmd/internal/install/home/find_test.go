package home

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFindChoosesTheTarget(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(Variable, dir)
	t.Setenv("RHUMB_OPERATOR", "")
	serve := ServeIn(dir)
	agent := Gateway{Command: Agent, Dir: dir, Admin: "127.0.0.1:8089", Keys: filepath.Join(t.TempDir(), KeysName)}
	expect := func(when string, s Selection, kind Kind, wantDir, keys string) {
		t.Helper()
		if got := Find(s); got.Kind != kind || got.Dir != wantDir || got.Keys != keys {
			t.Errorf("%s, with %+v: got %+v", when, s, got)
		}
	}
	expect("at first", Selection{}, Stopped, dir, serve.Keys)
	expect("at first", Selection{Keys: serve.Keys}, Stopped, dir, serve.Keys)
	expect("at first", Selection{Keys: agent.Keys}, Stopped, "", agent.Keys)

	release, err := agent.Claim()
	if err != nil || agent.Announce() != nil || os.WriteFile(agent.Keys, []byte("keys: []"), 0o600) != nil {
		t.Fatal("the agent cannot start", err)
	}
	t.Setenv("RHUMB_OPERATOR", "alice")
	const running = "while an agent runs beside a fleet"
	expect(running, Selection{}, Running, dir, agent.Keys)
	expect(running, Selection{Keys: agent.Keys}, Running, dir, agent.Keys)
	expect(running, Selection{Keys: "/other.yaml"}, Stopped, "", "/other.yaml")
	expect(running, Selection{Admin: "http://" + agent.Admin}, Running, dir, agent.Keys)
	expect(running, Selection{Admin: "127.0.0.1:8088"}, Fleet, "", "")
	expect(running, Selection{Signs: true}, Fleet, "", "")

	release()
	expect("with a fleet", Selection{}, Fleet, "", "")
	expect("with a fleet", Selection{Keys: agent.Keys}, Stopped, dir, agent.Keys)
	t.Setenv("RHUMB_OPERATOR", "")
	expect("after the agent", Selection{}, Stopped, dir, agent.Keys)
}
