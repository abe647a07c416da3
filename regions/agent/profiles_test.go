package agent

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

func TestProfileFollowsTheModel(t *testing.T) {
	for _, declaresVLLM := range []bool{false, true} {
		inVirtualTime(t, func(m *members) {
			m.coupled = true
			o, pods := m.options("eu-west", "llama")
			if o.Standalone = true; declaresVLLM {
				o.resumes(m.t)
			}
			s := m.start(o, pods)
			res, body, err := s.do(http.MethodPost, s.url("/v2/models/llama/generate"), `{"text_input":"ahoy","max_tokens":3}`)
			if err != nil || res.StatusCode != http.StatusOK || strings.Count(body, "ahoy") != 1 {
				m.t.Errorf("got %s, %v", body, err)
			}
			got, problems := s.proxy.RouteOf("llama").Profile, diagnostics.Of(s.log).Problems
			if got.Name != "trtllm" || (len(problems) == 1) != declaresVLLM {
				m.t.Errorf("the profile is %+v, with the problems %v", got, problems)
			}
		})
	}
}

func TestSourcesWithOtherWeightsAreReported(t *testing.T) {
	for _, weights := range []string{"llama", "mistral"} {
		inVirtualTime(t, func(m *members) {
			m.checkpoint = "llama"
			o, pods := m.options("eu-west", "llama")
			m.checkpoint = weights
			more, found := m.pods("other", "llama")
			source, err := discovery.NewStatic(found)
			if err != nil {
				m.t.Fatal(err)
			}
			o.Standalone, o.Sources = true, append(o.Sources, source)
			s := m.start(o, append(pods, more...))
			<-time.After(2 * compareEvery)
			problems := diagnostics.Of(s.log).Problems
			if reported := len(problems) == 1 && strings.Contains(problems[0].Remedy, "serve_as"); reported != (weights == "mistral") {
				m.t.Errorf("%s: got %v", weights, problems)
			}
		})
	}
}
