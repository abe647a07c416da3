package engine_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

func routerList(state, extra string) []byte {
	return fmt.Appendf(nil, `{"object":"list","data":[
		{"id":"one","aliases":["first"],"owned_by":"llamacpp","status":{"value":%q,"args":["llama-server","--model","/m/one.gguf","--ctx-size","4096"]}%s},
		{"id":"two","owned_by":"llamacpp","status":{"value":"unloaded","args":["llama-server","--model","/m/two.gguf","--parallel","8"]}},
		{"id":"three","owned_by":"llamacpp","status":{"value":"incomplete","args":[]}}]}`, state, extra)
}

func TestLlamaCPPRouterList(t *testing.T) {
	page := routerList("loaded", `,"meta":{"n_ctx":4096,"size":5}`)
	list, err := engine.ParseModels(page)
	if e := list.Engine; err != nil || e.Name != engine.LlamaCPPRouter || !e.LoadsOnDemand || e.Metrics.Path != "" || len(list.Models) != 3 {
		t.Fatalf("got %+v, %v", list, err)
	}
	e := &list.Engine
	if loaded, err := e.ParseLoaded(page); err != nil || !slices.Equal(loaded, []core.ModelName{"one", "first"}) {
		t.Errorf("the loaded models are %v, %v", loaded, err)
	}
	if one, two := e.Sharing(&list.Models[0], 0), e.Sharing(&list.Models[2], 0); one != engine.ProbablyShared || two != engine.PossiblyShared {
		t.Errorf("the contexts are %v and %v", one, two)
	}
	unloaded, _ := engine.ParseModels(routerList("unloaded", ""))
	if size := unloaded.Models[0].Context(); size != 4096 {
		t.Errorf("a model that is not loaded has a context of %d", size)
	}
	if e.Fingerprint(list.Models[0], engine.Info{}) != e.Fingerprint(unloaded.Models[0], engine.Info{}) {
		t.Error("loading a model changes its fingerprint")
	}
}

func TestSlotsProveSeparateContexts(t *testing.T) {
	slots := func(a, b int) string {
		return fmt.Sprintf(`[{"n_ctx":8000,"n_prompt_tokens":%d},{"n_ctx":8000,"n_prompt_tokens":%d},{"n_ctx":8000}]`, a, b)
	}
	for page, want := range map[string]bool{
		slots(6000, 5000): true, slots(6000, 1000): false, slots(6000, 2500): false, slots(6000, 6000): false,
		`[{"n_prompt_tokens":5}]`: false, `{"error":{}}`: false, `[]`: false, ``: false,
	} {
		if got := engine.HasSeparateContexts([]byte(page)); got != want {
			t.Errorf("%s: got %v", page, got)
		}
	}
}

func TestTritonVersionTellsWhetherStreamsAreCanceled(t *testing.T) {
	for version, finishes := range map[string]bool{"2.9.0": true, "2.72.0": true, "2.73.0": false, "2.100.1": false, "3.0.0": false, "": false} {
		if got := engine.TritonFinishesStreams(fmt.Appendf(nil, `{"version":%q}`, version)); got != finishes {
			t.Errorf("%q: got %v", version, got)
		}
	}
}
