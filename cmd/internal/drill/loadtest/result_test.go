package loadtest

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func TestTheVerdictNeverAdvisesTheSameTest(t *testing.T) {
	const own, other = "rhumb drill load big --prompt-tokens 9", "rhumb drill load bigger"
	simulation := adminapi.SimulationCommands()
	otherFirst := append([]string{other}, simulation...)
	open := func(commands ...string) adminapi.Loss {
		return adminapi.Loss{Region: "us", Unproven: "Run it.", Commands: commands}
	}
	for _, c := range []struct {
		loss       adminapi.Loss
		isPartial  bool
		want, text string
	}{
		{adminapi.Loss{Survives: true, Basis: "For the peak."}, false, "survives []", "For the peak."},
		{adminapi.Loss{Region: "us", Reason: "too few pods"}, false, "fails []", "`big` would not survive losing `us`.\nReason: too few pods."},
		{open(own), false, "unproven []", "another test would not settle"},
		{open(own), true, "unproven [" + own + "]", "Run it.\n  " + own},
		{open(own, other), false, "unproven [" + other + "]", "Run it."},
		{open(simulation...), false, "fails []", "in a simulation, too slow"},
		{open(simulation...), false, "unproven []", "in a simulation, too slow"},
		{open(otherFirst...), false, "survives []", "in a simulation"},
		{open(otherFirst...), false, fmt.Sprint("unproven ", otherFirst), "Run it."},
	} {
		simulated, _, _ := strings.Cut(c.want, " ")
		p := &Plan{isPartial: c.isPartial, Simulate: func(context.Context) (*drillverdict.Answer, error) {
			return &drillverdict.Answer{Verdict: drillverdict.Verdict(simulated), Models: []drillverdict.Model{{Reason: "too slow"}}}, nil
		}}
		r := &Result{Model: "big", Verdict: drillverdict.Unproven}
		err := r.conclude(t.Context(), p, &c.loss)
		if got := fmt.Sprint(r.Verdict, " ", r.Commands); err != nil || got != c.want || !strings.Contains(r.String(), c.text) {
			t.Errorf("got %s, %v, and\n%s\nwant %s and %q", got, err, r, c.want, c.text)
		}
	}
}
