package names

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

func TestOtherWeights(t *testing.T) {
	type pods struct {
		paths       string
		fingerprint uint64
	}
	for name, c := range map[string]struct {
		eu, us  pods
		isOther bool // for a request from eu
		warning string
	}{
		"same":               {pods{"/llama", 1}, pods{"/llama", 1}, false, ""},
		"mounted elsewhere":  {pods{"/mnt/llama", 1}, pods{"/data/llama", 2}, false, ""},
		"quantized":          {pods{"/llama", 1}, pods{"/llama-awq", 2}, true, "\"/llama\" in `eu`; \"/llama-awq\" in `us`"},
		"rollout there":      {pods{"/llama", 1}, pods{"/llama /llama-awq", 0}, true, "\"/llama\" and \"/llama-awq\" in `us`"},
		"rollout here":       {pods{"/llama /llama-awq", 0}, pods{"/llama", 1}, false, "\"/llama\" and \"/llama-awq\" in `eu`"},
		"rollout everywhere": {pods{"/llama /llama-awq", 0}, pods{"/llama /llama-awq", 0}, false, "in `eu` and `us`"},
		"same fingerprint":   {pods{"/llama", 1}, pods{"", 1}, false, ""},
		"other fingerprint":  {pods{"", 1}, pods{"", 2}, true, "configuration 0000000000000002 in `us`"},
		"unknown":            {pods{"/llama", 1}, pods{"", 0}, false, ""},
	} {
		var sources Sources
		var reports []core.Report
		for i, have := range []pods{c.eu, c.us} {
			region := []core.RegionID{"eu", "us"}[i]
			m := onPod("llama", "", "")
			for path := range strings.FieldsSeq(have.paths) {
				m.Weights = append(m.Weights, listing.Weights{Path: path})
			}
			sources.Agents = append(sources.Agents, agentIn(region, m, onPod("tuned", "", "llama")))
			status := core.ModelStatus{Name: "llama", Fingerprint: core.Fingerprint{ConfigHash: have.fingerprint}}
			reports = append(reports, core.Report{Status: &core.Status{Agent: core.AgentID(region + "/a"), Region: region, Models: []core.ModelStatus{status}}})
		}
		table := Build(sources, time.Unix(0, 0))
		fleet := core.NewSnapshot(reports)
		for _, model := range []core.ModelName{"llama", "tuned"} {
			if got := table.HasOtherWeights(model, "eu", "us", fleet); got != c.isOther {
				t.Errorf("%s: %s has other weights: %v", name, model, got)
			}
		}
		warnings := strings.Join(table.DifferingWeights(fleet), "\n")
		if (warnings == "") != (c.warning == "") || !strings.Contains(warnings, c.warning) || strings.Contains(warnings, "tuned") {
			t.Errorf("%s: got the warnings %q", name, warnings)
		}
	}
}
