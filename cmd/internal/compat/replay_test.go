package compat

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/journal"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// replayDrill takes the planner through overflow, load shedding, a lost region, hold-down and a weight.
const replayDrill = `
for: 2m
world:
  ttl: 20s
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 3, slots: 24}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 3, slots: 24}]}
    - {name: ap, at: aws/ap-northeast-1, models: [{name: llama, pods: 3, slots: 24}]}
clients: {places: [{at: GB, weight: 1}, {at: US, weight: 1}, {at: JP, weight: 1}], prefixes: 60}
load: [{fill: 0.5}]
timeline:
  - {at: 10s, do: surge, near: GB, by: 2.5, for: 30s}
  - {at: 50s, do: lose-region, region: us, for: 10s}
  - {at: 100s, do: weight, region: ap, share: 0.5}
`

// writeReplay journals one plan of a drill every ten seconds, with the decisions for a few clients. It lists the
// decision IDs in a second file.
func writeReplay(t *testing.T) {
	j, ids, next := openReplay(t), []byte(nil), time.Time{}
	record := func(p engine.Planning) {
		if p.Director != 0 || len(p.Table.Regions) < 3 || p.Now.Before(next) {
			return
		}
		next = p.Now.Add(10 * time.Second)
		j.Planned(journal.Plan{Made: p.Table.Made, Table: p.Table.Hash, In: p.Inputs, Trips: p.Measured.Trips, Reaches: p.Measured.Reaches})
		for i, cell := range []core.CellID{"GB", "US", "JP"} {
			client := core.Client{Unit: core.Unit(netip.AddrFrom4([4]byte{198, 51, byte(len(ids))})), Cell: cell}
			if i == 0 {
				client.Turn = director.Turn(p.Now)
			}
			if d, ok := director.Decide(p.Table, "llama", client); ok {
				j.Told(journal.Decision{ID: d.ID, At: p.Now, Table: p.Table.Hash, Model: d.Model, Client: d.Client, Region: d.Candidates[0].Region})
				ids = append(ids, d.ID+"\n"...)
			}
		}
	}
	must(engine.Watch(t.Context(), must(simulations.Parse("replay.yaml", []byte(replayDrill))), &engine.Rhumb{}, engine.Observer{Planned: record}))
	must(j.At(next)) // Reading flushes pending entries.
	writeFile("replay.ids", ids)
}

// openReplay opens the journal of real plans. It is closed when the test ends.
func openReplay(t *testing.T) *journal.Journal {
	j := journal.New("replay.journal", 64<<20, slog.New(slog.DiscardHandler), func() { t.Error("journal write failed") })
	t.Cleanup(func() { check(j.Run(t.Context())) }) // The context is canceled by then.
	return j
}

// readReplay reads each journaled decision, and explains it. A journal holds a plan's inputs and not its result, so the
// explanation must match only if the planner still gives those inputs the same table.
func readReplay(t *testing.T, f *facts) { replayAll(t, f) }

// replayAll returns the IDs of the decisions whose plans differ from the recorded ones.
func replayAll(t *testing.T, f *facts) (differing []string) {
	j := openReplay(t)
	for id := range strings.FieldsSeq(string(readFile("replay.ids"))) {
		recorded, plan, err := j.Find(id)
		check(err)
		f.addf("%s = recorded %s", id, recorded.Region)
		table, isSame := plan.Again()
		switch e, ok := director.Explain(table, recorded.Model, recorded.Client); {
		case !ok:
			t.Errorf("decision %s cannot be explained", id)
		case !isSame:
			differing = append(differing, id)
		case e.Decision.ID != id || e.Decision.Candidates[0].Region != recorded.Region:
			t.Errorf("decision %s for %s was replayed as %s for %s", id, recorded.Region, e.Decision.ID, e.Decision.Candidates[0].Region)
		}
	}
	return differing
}

func TestOwnJournalReplaysExactly(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Run("write", writeReplay)
	var decisions facts
	if differing := replayAll(t, &decisions); len(differing) > 0 || len(decisions) < 30 {
		t.Errorf("of %d decisions, these have other plans: %s", len(decisions), differing)
	}
}
