package overview

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/whatif"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// measured returns llama's load on three regions that each complete 100 requests a second.
func measured(rate float64, isUnproven bool) whatif.Loads {
	load := peaks.Load{Rate: rate}
	for _, region := range []string{"ap", "eu", "us"} {
		load.Pools = append(load.Pools, peaks.Pool{Region: region, Pods: 10, Slots: 10, Throughput: 100, Unproven: isUnproven})
	}
	return whatif.Loads{"llama": load}
}

// fastPods leaves the verdict to the slots.
var fastPods = measured(1, false)

func guessed(in *director.Inputs) *director.Inputs {
	for _, r := range in.Snapshot.Reports {
		r.Status.Models[0].Unproven = true
		r.Status.Models[0].Proven = core.Slots(50)
	}
	in.Snapshot = core.NewSnapshot(in.Snapshot.Reports)
	return in
}

func cached(in *director.Inputs) *director.Inputs {
	for _, r := range in.Snapshot.Reports {
		r.Status.Models[0].CacheTokens = 1000
	}
	in.Snapshot = core.NewSnapshot(in.Snapshot.Reports)
	return in
}

func with(change func(*peaks.Load)) whatif.Loads {
	load := measured(100, false)["llama"]
	change(&load)
	return whatif.Loads{"llama": load}
}

// version returns a load in which some regions have a version that needs 47.5 requests a second of each.
func version(in ...string) whatif.Loads {
	return with(func(l *peaks.Load) {
		l.Uses = []requirements.Use{{Name: "llama@v2", Regions: in, Share: 0.475 * float64(len(in))}}
	})
}

// afterPeak returns a light load whose recorded peak had the given rate.
func afterPeak(rate float64, isUnproven bool) whatif.Loads {
	peak := measured(rate, isUnproven)["llama"]
	peak.Shape = peaks.Shape{Prompt: peaks.Lengths{Mean: 900}, Answer: peaks.Lengths{Mean: 40}}
	return with(func(l *peaks.Load) {
		l.Rate = 1
		l.Peak = &peak
	})
}

func llamaIn(all adminapi.WhatIf) adminapi.ModelWhatIf {
	return all.Models[slices.IndexFunc(all.Models, func(m adminapi.ModelWhatIf) bool { return m.Model == "llama" })]
}

func resilienceOf(t *testing.T, in *director.Inputs, loads whatif.Loads, model string) adminapi.ModelResilience {
	all := Resilience(t.Context(), in, loads, noon).Models
	return all[slices.IndexFunc(all, func(m adminapi.ModelResilience) bool { return m.Model == model })]
}

func TestAnUnprovenPeakIsNamedAlertedAndTestable(t *testing.T) {
	in := fleet(3)
	loads := afterPeak(181, true)
	loss := WhatIf(in, loads, noon, "us").Models[0].Loss
	if !slices.Equal(loss.Commands, []string{"rhumb drill load llama --prompt-tokens 900 --output-tokens 40"}) || !strings.Contains(loss.Basis, "181.0 requests") {
		t.Errorf("got %+v", loss)
	}
	if !whatif.RiskOf(plan(in), in, loads, "llama").IsUnproven || whatif.RiskOf(plan(in), in, afterPeak(150, true), "llama").IsUnproven {
		t.Error("only the higher peak should be unproven")
	}
}

func TestTheAdviceForACloseCallEndsWithASimulation(t *testing.T) {
	for isUnproven, tests := range map[bool][]string{false: nil, true: {"rhumb drill load llama --prompt-tokens 900 --output-tokens 40"}} {
		loads := afterPeak(170, isUnproven)
		loads["llama"].Peak.Objective = time.Millisecond
		if loss := llamaIn(WhatIf(fleet(3), loads, noon, "us")).Loss; !slices.Equal(loss.Commands, append(tests, adminapi.SimulationCommands()...)) {
			t.Errorf("got %+v", loss)
		}
	}
}

func TestTheWorstResultComesFirst(t *testing.T) {
	in := fleet(3)
	loads := afterPeak(181, true)
	if first := WhatIf(in, loads, noon, "eu").Models[0]; !first.Loss.Unavailable {
		t.Errorf("What if begins with %+v", first)
	}
	if first := Resilience(t.Context(), in, loads, noon).Models[0]; first.Model != "mistral" {
		t.Errorf("the resilience begins with %+v", first)
	}
}

func TestVerdictsRestOnProof(t *testing.T) {
	const (
		survives    = "survives true, unproven false, add 0, drain refused false, alert false"
		unproven    = "survives false, unproven true, add 0, drain refused false, alert false"
		fails       = "survives false, unproven false, add 1, drain refused true, alert true"
		failsAtPeak = "survives false, unproven false, add 1, drain refused false, alert true"
		stranded    = "survives false, unproven false, add 0, drain refused false, alert false"
	)
	restricted := fleet(10)
	restricted.Hosts = []director.Host{{Label: "west", Model: "llama", Only: []core.RegionID{"eu", "us"}}}
	restricted.Demand.Hosts = map[string]int64{"west": 950_000}
	for name, c := range map[string]struct {
		in    *director.Inputs
		loads whatif.Loads
		want  string
	}{
		"conversations fit":                  {cached(fleet(30)), with(func(l *peaks.Load) { l.ContextTokens = 1790 }), survives},
		"conversations do not fit":           {cached(fleet(30)), with(func(l *peaks.Load) { l.ContextTokens = 1810 }), fails},
		"too few slots":                      {fleet(69), fastPods, fails},
		"a version's second region is small": {fleet(30), version("eu", "us"), fails},
		"a version's only region":            {fleet(30), version("us"), stranded},
		"enough throughput":                  {fleet(30), measured(179, false), survives},
		"free slots, but slow pods":          {fleet(30), measured(181, false), fails},
		"unknown speed when full":            {fleet(30), measured(181, true), unproven},
		"nothing measured yet":               {fleet(30), nil, unproven},
		"within the proven part":             {guessed(fleet(30)), measured(179, true), survives},
		"only within the guess":              {guessed(fleet(45)), measured(179, true), unproven},
		"beyond the guess":                   {guessed(fleet(79)), measured(400, true), unproven},
		"a quiet time after a high peak":     {fleet(3), afterPeak(181, false), failsAtPeak},
		"a quiet time after a low peak":      {fleet(3), afterPeak(150, false), survives},
		"a peak beyond what pods have shown": {fleet(3), afterPeak(181, true), unproven},
		"throughput that a host can't use":   {restricted, measured(100, false), fails},
	} {
		whatIf := WhatIf(c.in, c.loads, noon, "us")
		loss := whatIf.Models[0].Loss
		got := fmt.Sprintf("survives %t, unproven %t, add %d, drain refused %t, alert %t",
			loss.Survives, loss.Unproven != "", loss.AddPods, len(whatIf.Strains) > 0, whatif.RiskOf(plan(c.in), c.in, c.loads, "llama").Shortfall > 0)
		if got != c.want {
			t.Errorf("%s: %s; want %s", name, got, c.want)
		}
		if all := resilienceOf(t, c.in, c.loads, "llama"); all.Survives != (c.want == survives) || len(all.Needs) > 0 != (c.want == fails || c.want == failsAtPeak || c.want == stranded) {
			t.Errorf("%s: resilience %+v", name, all)
		}
	}
}

func TestSingleCopyOfUnknownUseIsUnproven(t *testing.T) {
	loads := with(func(l *peaks.Load) { l.Unrecorded = []requirements.Use{{Name: "legal", Regions: []string{"us"}}} })
	for region, remedy := range map[core.RegionID]string{"us": whatif.HowToRecord, "ap": ""} {
		whatIf := WhatIf(fleet(30), loads, noon, region)
		if loss := whatIf.Models[0].Loss; loss.Unproven != remedy || loss.Survives != (remedy == "") || len(whatIf.Strains) > 0 {
			t.Errorf("without %s: %+v", region, whatIf)
		}
	}
}
