package whatif

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

// HowToRecord is the remedy for a verdict that is unproven only because some requests were not counted.
const HowToRecord = "Upgrade all agents. What if then needs 7 days of their records; a drill can be exported sooner, with a shorter --since."

// Advice says how to settle an unproven verdict. It has no commands if none would help.
type Advice struct {
	Text     string
	Commands []string
}

// advise returns the advice for the verdict on c, or none unless that is unproven.
func advise(c *regionloss.Case, v *regionloss.Verdict, loads Loads) Advice {
	load, isMeasured := loads[core.ModelName(c.Model)]
	load = load.Highest()
	switch {
	case v.Outcome != regionloss.Unproven:
		return Advice{}
	case !isMeasured:
		return Advice{Text: "The director measures the load within a minute of its start."}
	case len(c.Regions) == 0:
		return Advice{Text: "No test can settle this until another region is healthy."}
	case v.Load.Outcome == regionloss.Yes:
		return Advice{Text: HowToRecord}
	}
	var out Advice
	var sentences []string
	if lacksOnlyCaches := v.LacksCacheProof && len(v.Reasons) == 1; !lacksOnlyCaches {
		for _, name := range untested(c, &load) {
			words, obstacle := loadTestOf(name, loads).Command()
			if obstacle != "" {
				return Advice{Text: obstacle + " Only a game day at a busy time can show what the pods carry."}
			}
			out.Commands = append(out.Commands, shell.Command(words...))
			sentences = []string{"A load test at a quiet time shows what the pods can carry."}
		}
	}
	isUnsized := func(p peaks.Pool) bool { return p.CacheTokens == 0 }
	if v.LacksCacheProof || peaks.NeedsCacheSize(&load.Shape, load.ContextTokens) && slices.ContainsFunc(load.Pools, isUnsized) {
		sentences = append(sentences, regionloss.HowToProveCaches)
	} else if v.IsClose {
		sentences = append(sentences, "The pods have the throughput, and a simulation decides whether requests would wait too long.")
		out.Commands = append(out.Commands, adminapi.SimulationCommands()...)
	}
	out.Text = cmp.Or(strings.Join(sentences, " "), "The load has just risen. The verdict follows once the director has measured it, within a minute.")
	return out
}

// untested returns the models whose load test would prove more of the pods in c.
func untested(c *regionloss.Case, load *peaks.Load) (names []string) {
	if len(load.Pools) == 0 && slices.ContainsFunc(c.Regions, func(r regionloss.Region) bool { return r.Slots.Unproven }) {
		return []string{c.Model}
	}
	for i := range load.Pools {
		p := &load.Pools[i]
		if !slices.Contains(c.Lost, p.Region) || p.Speed == nil {
			names = append(names, p.Untested...)
			if p.Unproven {
				names = append(names, c.Model)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func loadTestOf(name string, loads Loads) regionloss.LoadTest {
	load := loads[core.ModelName(name)].Highest()
	s := &load.Shape
	out := regionloss.LoadTest{Model: name, Prompt: int(s.Prompt.Mean), Cached: int(s.Cached), Output: int(s.Answer.Mean), HasConversations: load.ContextTokens > 0}
	for i := range load.Pools {
		if p := &load.Pools[i]; p.Unproven {
			out.Slots = max(out.Slots, p.Pods*int(p.Slots))
		}
	}
	return out
}
