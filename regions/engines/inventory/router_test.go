package inventory

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// The routers' pages were recorded from Dynamo 1.6.1, sglang-router 0.3.2 and vllm-router 0.1.17. llm-d's follow its source.

var pickerPort = netip.MustParseAddrPort("192.0.2.2:9090")

// surveyed surveys the pod at once, and returns its workers.
func (f *fixture) surveyed(t *testing.T) map[core.ModelName]engine.Workers {
	f.entries[0].survey.at = time.Time{}
	workers, _ := f.Survey(t.Context(), "p")
	return workers
}

func (f *fixture) wantEngine(t *testing.T, want string) {
	t.Helper()
	if got := f.Server("p").Engine.Name; got != want {
		t.Fatalf("found the engine %q, want %q", got, want)
	}
}

// wantLoad scrapes the pod and checks the running and waiting requests of a model.
func (f *fixture) wantLoad(t *testing.T, name core.ModelName, running, waiting int64) {
	t.Helper()
	page, err := f.Metrics(t.Context(), f.pod().Metrics)
	if b := page.Models[name].Batch; err != nil || b == nil || b.Active-b.Waiting != running || b.Waiting != waiting {
		t.Errorf("%s: got %+v, %v; want %d running and %d waiting", name, b, err, running, waiting)
	}
}

func TestDynamo(t *testing.T) {
	pages := routes{
		"/v1/models": recorded(t, "dynamo-models.json"), "/health": recorded(t, "dynamo-health.json"), "/metrics": recorded(t, "dynamo-metrics.txt"),
		"/v1/models/llama/ready": recorded(t, "dynamo-ready.json"), "/v1/models/org/split/ready": recorded(t, "dynamo-ready-split.json"),
	}
	f := inspected(t, network{openaiPort: pages}, core.Pod{HTTP: openaiPort})
	f.wantEngine(t, engine.Dynamo)
	f.surveyed(t)
	f.wantLoad(t, "llama", 9, 2) // of 11 requests, 5 have no token yet
	f.wantLoad(t, "org/split", 0, 0)
	for name, want := range map[core.ModelName]string{"llama": "3 workers, 3 IDs, 2 slots", "org/split": "2 workers, 2 IDs, 4 slots"} {
		w := f.surveyed(t)[name]
		if got := fmt.Sprintf("%d workers, %d IDs, %d slots", w.Count, len(w.IDs), w.Slots); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	h := http.Header{}
	if f.Prioritize("p", core.ClassLow, h); fmt.Sprint(h) != "map[X-Dynamo-Request-Priority:[-1] X-Dynamo-Request-Strict-Priority:[0]]" {
		t.Errorf("a low priority gives %v", h)
	}

	delete(pages, "/v1/models/llama/ready")
	if w, counted := f.surveyed(t)["llama"]; counted {
		t.Errorf("without its own page, one of two models has the workers %+v", w)
	}
	f.configure("llama")
	pages["/v1/models"], pages["/health"] = recorded(t, "dynamo-models-empty.json"), recorded(t, "dynamo-health-empty.json")
	f.wantObservations(t, "without workers", "llama:not-ready")
	f.Inspect(t.Context(), "p")
	f.wantEngine(t, engine.Dynamo)
}

func TestAnotherServerOfNVIDIAIsNotDynamo(t *testing.T) {
	f := inspected(t, network{openaiPort: {"/v1/models": listOf("nvidia"), "/health": `200 {"status":"healthy"}`, "/readiness": "200 {}"}}, core.Pod{OpenAI: openaiPort})
	f.wantEngine(t, engine.Generic)
}

func TestListingRouters(t *testing.T) {
	for name, list := range map[string]string{engine.SGLangRouter: "sglang-router-models.json", engine.VLLMRouter: "vllm-python-models.json"} {
		pages := routes{
			"/v1/models": recorded(t, list), "/health": "503", // one of two workers is down
			"/readiness": recorded(t, name+"-readiness.json"), "/workers": recorded(t, name+"-workers.json"),
		}
		f := inspected(t, network{openaiPort: pages}, core.Pod{OpenAI: openaiPort})
		f.wantEngine(t, name)
		model := f.Server("p").Models[0].Name
		if w := f.surveyed(t)[model]; w.Count != 1 || len(w.IDs) != 2 || !strings.HasPrefix(w.IDs[0], "192.0.2.1 http://127.0.0.1:") {
			t.Errorf("%s: got %+v", name, w)
		}
		f.wantObservations(t, name, string(model)+":ready")
		pages["/v1/models"] = "502"
		f.wantObservations(t, name+" asks a dead worker for the list", string(model)+":ready")

		pages["/v1/models"], pages["/workers"] = recorded(t, list), "401"
		if w := f.surveyed(t)[model]; w.Count != 1 {
			t.Errorf("%s: a failed survey leaves %+v", name, w)
		}
		pages["/readiness"] = strings.Replace(recorded(t, name+"-readiness-none.json"), "200", "503", 1)
		pages["/workers"] = recorded(t, name+"-workers-none.json")
		f.wantObservations(t, name+" without workers", string(model)+":not-ready")
		inspected(t, network{openaiPort: pages}, core.Pod{OpenAI: openaiPort}).wantEngine(t, name)
	}
}

func pickerPage(workers int, queue float64) string {
	return fmt.Sprintf(`200 llm_d_epp_ready_endpoints{name="pool"} %d
llm_d_epp_average_running_requests{name="pool"} 7.5
llm_d_epp_average_queue_size{name="pool"} %g
llm_d_epp_average_kv_cache_utilization{name="pool"} 0.4
llm_d_epp_flow_control_queue_size{priority="0",model_name="m"} 0
`, workers, queue)
}

func TestLLMD(t *testing.T) {
	n := network{openaiPort: {"/v1/models": listOf("vllm"), "/health": "200"}}
	f := inspected(t, n, core.Pod{OpenAI: openaiPort, Metrics: pickerPort})
	f.wantEngine(t, engine.VLLM)
	n[pickerPort] = routes{"/metrics": pickerPage(4, 0.5)}
	_, _ = f.Metrics(t.Context(), pickerPort) // lacks vLLM's gauges
	f.round(t)
	f.wantEngine(t, engine.LLMD)
	if w := f.surveyed(t)["m"]; w.Count != 4 || !w.LoadIsShared {
		t.Errorf("got %+v", w)
	}
	f.wantLoad(t, "m", 32, 0)
	n[pickerPort]["/metrics"] = pickerPage(4, 2) + `llm_d_epp_flow_control_queue_size{priority="1",model_name="m"} 3` + "\n"
	f.wantLoad(t, "m", 30, 11)

	n[pickerPort]["/metrics"] = pickerPage(0, 0)
	f.surveyed(t)
	f.wantObservations(t, "without workers", "m:not-ready")
	delete(n, pickerPort)
	f.surveyed(t)
	f.Refresh("p")
	f.wantProbe(t, "without the picker's metrics", core.SawReady)
	f.wantEngine(t, engine.LLMD)

	n[pickerPort] = routes{"/metrics": `200 inference_pool_ready_pods{name="pool"} 2` + "\n"}
	if w := inspected(t, n, core.Pod{OpenAI: openaiPort, Metrics: pickerPort}).surveyed(t)["m"]; w.Count != 2 {
		t.Errorf("an earlier release has the workers %+v", w)
	}
}

func TestLLMDKeepsTheAdaptersOfOtherWorkers(t *testing.T) {
	const withAdapter = `200 {"data":[{"id":"m","owned_by":"vllm"},{"id":"sql","owned_by":"vllm","parent":"m"}]}`
	pages := routes{"/v1/models": listOf("vllm")}
	f := inspected(t, network{openaiPort: pages, pickerPort: {"/metrics": pickerPage(4, 0)}}, core.Pod{OpenAI: openaiPort, Metrics: pickerPort})
	f.surveyed(t)
	hasAdapterAfter := func(list string, rounds int) bool {
		pages["/v1/models"] = list
		for range rounds {
			f.wantProbe(t, "base model", core.SawReady)
		}
		return len(f.Catalog(nil, nil, &Catalog{}).Adapters["sql"].Pods) > 0
	}
	for range 2 {
		if !hasAdapterAfter(withAdapter, 1) || !hasAdapterAfter(listOf("vllm"), 63) {
			t.Fatal("the adapter is missing, although one of four workers may have it")
		}
	}
	if hasAdapterAfter(listOf("vllm"), 1) {
		t.Error("the adapter stays, although no worker lists it")
	}
}

func TestLLMDLeavesOutPrefillPods(t *testing.T) {
	for names, want := range map[string]int{
		"ms-prefill-a ms-prefill-b ms-decode-a": 1,
		"a b c":                                 3,
		"a b c unready":                         3,
		"prefill-a prefill-b prefill-c":         3,
		"prefill-decode-a prefill-decode-b c":   3,
	} {
		var page strings.Builder
		page.WriteString(pickerPage(3, 0))
		for name := range strings.FieldsSeq(names) {
			fmt.Fprintf(&page, "llm_d_epp_per_endpoint_queue_size{name=\"pool\",model_server_endpoint=%q} 0\n", name)
		}
		n := network{openaiPort: {"/v1/models": listOf("vllm")}, pickerPort: {"/metrics": page.String()}}
		if got := inspected(t, n, core.Pod{OpenAI: openaiPort, Metrics: pickerPort}).surveyed(t)["m"].Count; got != want {
			t.Errorf("%s: %d workers, want %d", names, got, want)
		}
	}
}

func TestLLMDFollowsItsWorkersEngine(t *testing.T) {
	for owner, name := range map[string]string{"vllm": "llm-d", "sglang": "llm-d/sglang", "acme": "llm-d/openai"} {
		n := network{openaiPort: {"/v1/models": listOf(owner)}, pickerPort: {"/metrics": pickerPage(4, 0)}}
		inspected(t, n, core.Pod{OpenAI: openaiPort, Metrics: pickerPort}).wantEngine(t, name)
		got, worker := engine.Named(name), engine.Named(owner)
		if got.Router == nil || got.Chat != worker.Chat || got.Responses != worker.Responses || got.Usage != worker.Usage {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
