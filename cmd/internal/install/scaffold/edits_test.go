package scaffold

import (
	"slices"
	"strings"
	"testing"
)

const ownSlots = "  models:\n    - {name: big, slots: 7}\n"

// joinAgainForPrometheus joins a machine, edits it, and joins again after the fleet has changed.
func joinAgainForPrometheus(t *testing.T, edit func(eu *directory)) (*directory, *Result) {
	t.Helper()
	d := newFleet(t, threeMachines(DeployJoin))
	eu := d.newMachine()
	d.join(d.invitation("eu", eu))
	edit(eu)
	d.run(Change{Prometheus: new(true)})
	return eu, d.join(d.invitation("eu", eu))
}

func (d *directory) expectSlotsAndMetrics() {
	d.t.Helper()
	cfg := d.load("agent.yaml")
	if models := cfg.Agent.Models; len(models) != 1 || models[0].Slots != 7 || cfg.Admin.MetricsListen == "" {
		d.t.Errorf("got the models %+v and the metrics port %q", models, cfg.Admin.MetricsListen)
	}
}

func TestJoinsLeaveOwnSettingsAlone(t *testing.T) {
	eu, result := joinAgainForPrometheus(t, func(eu *directory) { eu.write("agent.own.yaml", "agent:\n"+ownSlots) })
	if got := eu.files()["agent.own.yaml"]; got != "agent:\n"+ownSlots || len(result.Conflicts)+len(result.Moved) > 0 {
		t.Errorf("got %q and %+v", got, result)
	}
	eu.expectSlotsAndMetrics()
}

func TestAnUpdateMovesEditsToTheOwnFile(t *testing.T) {
	var edited string
	eu, result := joinAgainForPrometheus(t, func(eu *directory) {
		edited = eu.files()["agent.yaml"] + ownSlots
		eu.write("agent.yaml", edited)
	})
	if !slices.Equal(result.Moved, []string{"agent.yaml"}) || len(result.Conflicts) > 0 || eu.files()["agent.yaml"+EditedSuffix] != edited {
		t.Errorf("got %+v", result)
	}
	eu.expectSlotsAndMetrics()
}

func TestEditsThatCannotBeMovedStay(t *testing.T) {
	for name, edit := range map[string]func(*directory){
		"invalid YAML": func(eu *directory) { eu.write("agent.yaml", eu.files()["agent.yaml"]+"  models: [\n") },
		"an own file exists": func(eu *directory) {
			eu.write("agent.yaml", eu.files()["agent.yaml"]+ownSlots)
			eu.write("agent.own.yaml", "log: {level: debug}\n")
		},
	} {
		t.Run(name, func(t *testing.T) {
			eu, result := joinAgainForPrometheus(t, edit)
			if !slices.Equal(result.Conflicts, []string{"agent.yaml"}) || !strings.Contains(eu.files()["agent.yaml"], "  models:") {
				t.Errorf("got %+v", result)
			}
		})
	}
}
