package agent

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
)

func TestModelListHasTheSmallestContextOfThePods(t *testing.T) {
	t.Parallel()
	const entry = `{"id":"smol","owned_by":"llamacpp","root":"org/smol","max_model_len":`
	o := standaloneOptions()
	s := startWithEngines(t, &o, onePort(t, "large", entry+"8192}"), onePort(t, "small", entry+"4096}"))
	if _, list := s.get(s.url("/v1/models")); !strings.Contains(list, `"root":"org/smol","max_model_len":4096`) {
		t.Errorf("got %s", list)
	}
}

func TestStatisticsCoverAllPods(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.count = 2
	s := m.start(m.options("eu-west", "llama"))
	for i, pod := range s.pods {
		for range i + 1 {
			if _, _, err := s.do("POST", "http://"+pod.Addr()+"/v2/models/llama/generate", unaryPrompt("", 1)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, path := range []string{"/v2/models/stats", "/v2/models/llama/stats"} {
		_, body := s.get(s.url(path))
		if report, err := modelstats.Parse([]byte(body)); err != nil || len(report.Models) != 1 || report.Models[0].Inferences != 3 {
			t.Errorf("%s: got %s, %v; want the 3 requests of both pods", path, body, err)
		}
	}
}
