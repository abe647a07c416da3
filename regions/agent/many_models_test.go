package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/inventory"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

func TestThousandTritonModelsAreServed(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		t := m.t
		options := tritontest.DefaultOptions()
		options.Listen = m.memory.listen
		for i := range 1000 {
			model := tritontest.DefaultModel(fmt.Sprintf("m%03d", i))
			model.InterToken = 0
			options.Models = append(options.Models, model)
		}
		pod := tritontest.New(options)
		if err := pod.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pod.Close)
		o := standaloneOptions()
		o.ListenStream, o.Dial, o.Admin.Listen = m.memory.listen, m.memory.dial, ""
		s := startOnServers(t, &o, &httptest.Server{URL: "http://" + pod.Addr()})
		isOut := func(name core.ModelName) bool { return !s.pool.HasPodInRotation(name) }
		rhumbtest.Eventually(t, testTimeout, func() bool { return len(s.models()) == 1000 && !slices.ContainsFunc(s.models(), isOut) }, "all models are ready")
		for i := 0; i < 1000; i += 111 {
			res, body, err := s.do(http.MethodPost, s.url(fmt.Sprintf("/v2/models/m%03d/generate", i)), `{"text_input":"hi","max_tokens":1}`)
			if err != nil || res.StatusCode != http.StatusOK {
				t.Errorf("model %d: %s, %v", i, body, err)
			}
		}
	})
}

func TestAdaptersBeyondTheLimitAreReported(t *testing.T) {
	t.Parallel()
	var list strings.Builder
	list.WriteString(baseOnly)
	for i := range roster.MaxNames + 4 {
		fmt.Fprintf(&list, `,{"id":"a%04d","parent":"org/base:8b"}`, i)
	}
	o := standaloneOptions()
	o.Logger = diagnostics.Attach(o.Logger, "")
	s := startWithEngines(t, &o, onePort(t, "pod", list.String()))
	s.wantCompletion("/v1/completions", "a8190", "pod()")
	const want = "leaves out 5: a8191, a8192, a8193 and 2 more"
	if got := diagnostics.Of(o.Logger).Problems; len(got) != 1 || !strings.Contains(got[0].Cause, want) || got[0].Remedy == "" {
		t.Errorf("problems: %+v", got)
	}
	if got := s.Backends().Warnings; len(got) != 1 || !strings.Contains(got[0], want) {
		t.Errorf("warnings: %q", got)
	}
}

func TestConfiguredModelsBeyondTheLimitAreLeftOut(t *testing.T) {
	var configured []Model
	var pod core.Pod
	for i := range roster.MaxNames + 1 {
		name := core.ModelName(fmt.Sprint("m", i))
		configured, pod.Models = append(configured, Model{Name: name}), append(pod.Models, core.PodModel{Name: name})
	}
	c := newCatalog(inventory.Catalog{Pods: []core.Pod{pod}}, configured, &catalog{})
	if len(c.settings) != roster.MaxNames || len(c.Pods[0].Models) != roster.MaxNames || fmt.Sprint(c.Excess) != "{1 [m8192]}" {
		t.Errorf("%d models, %d on the pod; left out: %v", len(c.settings), len(c.Pods[0].Models), c.Excess)
	}
}
