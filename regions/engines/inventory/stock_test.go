package inventory

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

func (f *fixture) wantModels(t *testing.T, when, want string) {
	t.Helper()
	c := f.Catalog(nil, nil, &Catalog{})
	if got := fmt.Sprint(c.Pods[0].Models, c.Adapters); got != want {
		t.Errorf("%s: got %s, want %s", when, got, want)
	}
}

const vllmGauges = "200 vllm:num_requests_running 3\nvllm:num_requests_waiting 2\n"

func TestTRTLLMServeLoad(t *testing.T) {
	const path, gauges = "/prometheus/metrics", "200 trtllm_num_requests_running 80\ntrtllm_num_requests_waiting 1\n"
	pod := routes{"/v1/models": listOf("tensorrt_llm"), "/health": "200", path: gauges}
	f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
	f.wantLoad(t, "m", 80, 1) // without the scheduled requests
	pod[path] += "trtllm_num_scheduled_requests 16\n"
	f.wantLoad(t, "m", 16, 65) // short of memory
	f.requests = 81
	f.wantLoad(t, "m", 16, 65) // unchanged
	f.requests = 2
	f.wantLoad(t, "m", 2, 0) // after clients have left
	pod[path] += `trtllm_parallel_config_info{pipeline_parallel_size="4"} 1` + "\n"
	f.wantLoad(t, "m", 80, 1) // pipelined
}

func TestNIMIsReadAsItsEngine(t *testing.T) {
	for _, c := range []struct{ owner, atFirst, gauges, want string }{
		{"vllm", vllmGauges, vllmGauges, "nim/vllm"},
		{"system", vllmGauges, vllmGauges, "nim/vllm"},
		{"sglang", "200", "200 sglang:num_running_reqs 3\nsglang:num_queue_reqs 2\n", "nim/sglang"},
		{"vllm", "200 num_requests_running 0\n", strings.ReplaceAll(vllmGauges, "vllm:", ""), "nim"},
	} {
		pod := routes{"/v1/models": listOf(c.owner), "/v1/health/ready": "200 ready", "/v1/metrics": c.atFirst}
		f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
		name := f.Server("p").Engine.Name
		if resumes := engine.Named(name).Resumes(engine.ChatAPI, false); name != c.want || resumes == (name == engine.NIM) {
			t.Errorf("%+v: found %s, which resumes chats: %t", c, name, resumes)
		}
		pod["/v1/metrics"] = c.gauges
		f.wantLoad(t, "m", 3, 2)
		f.wantObservations(t, c.want, "m:ready")
		f.wantModels(t, c.want, "[{m 0}] map[]")
	}
}

func TestOnlyEmbeddingNIMsGetFurtherNames(t *testing.T) {
	for path, want := range map[string]string{"/v1/embeddings": "m-passage:{m [p]} m-query:{m [p]}", "/v1/ranking": "", "/v1/chat/completions": ""} {
		pod := routes{"/v1/models": listOf("organization-owner"), "/v1/health/ready": "200 ready", path: "405"}
		inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort}).wantModels(t, path, "[{m 0}] map["+want+"]")
	}
}

func TestKServeGenerativeServer(t *testing.T) {
	pod := routes{
		livePath: `200 {"live":true}`, "/v2/health/ready": "200", "/v2/models/m/ready": "200", "/v2/models/m": "500", "/v1/models": `200 {"models":["m"]}`,
		"/openai/v1/models": listOf(""), "/openai/v1/completions": `200 {"choices":[{}]}`, "/metrics": vllmGauges,
	}
	for _, spec := range []core.Pod{{HTTP: httpPort}, {OpenAI: httpPort, Engine: engine.KServe}} {
		f := inspected(t, network{httpPort: pod}, spec)
		f.wantObservations(t, "generative", "m:ready")
		f.wantLoad(t, "m", 3, 2) // on vLLM
		r := &http.Request{URL: &url.URL{Host: f.pod().OpenAI.String(), Path: "/v1/chat/completions"}}
		if f.Prepare(r); r.URL.Path != "/openai/v1/chat/completions" {
			t.Errorf("a chat goes to %s", r.URL.Path)
		}
		if observed, err := f.Canary(t.Context(), *f.pod(), "m", "hi"); observed != core.SawReady {
			t.Errorf("the canary saw %v: %v", observed, err)
		}
	}
	pod["/v2/models/m"] = "200 {}"
	f := inspected(t, network{httpPort: pod}, core.Pod{HTTP: httpPort})
	f.configure("m")
	if f.round(t); !f.Server("p").KServe {
		t.Error("an encoder has lost /v2")
	}
}

func TestStatedEngineReplacesDetection(t *testing.T) {
	pod := routes{"/v1/models": strings.ReplaceAll(sglangModels, "sglang", "acme"), livePath: "200", "/v1/health/ready": "200 ready"}
	f := inspected(t, network{httpPort: pod}, core.Pod{HTTP: httpPort, Engine: engine.SGLang})
	if s := f.Server("p"); s.KServe || s.Engine.Name != engine.SGLang {
		t.Errorf("found %+v", s)
	}
	f.wantModels(t, "stated", "[{m 0}] map[m:sql:{m [p]}]")
	f.wantObservations(t, "stated", "m:ready")
}

func TestWrongAddressOrEngineHasARemedy(t *testing.T) {
	for stated, want := range map[string]string{"": "give the path", engine.VLLM: "the engine is vllm as stated"} {
		f := inspected(t, network{httpPort: {}}, core.Pod{HTTP: httpPort, Engine: stated})
		if shown, _, _ := strings.Cut(fmt.Sprint(f.Problem("p")), "\n"); !strings.Contains(shown, want) {
			t.Errorf("got %q, want %q in it", shown, want)
		}
	}
}

// LiteLLM's limit on requests in flight applies to every path but those for health and metrics.
func TestFullLiteLLMStaysInRotation(t *testing.T) {
	const full = `503 {"error":{"message":"Worker at capacity: 4 in-flight, 4 queued requests. Retry later.","type":"overloaded_error","code":"503"}}`
	const health, alive = "/health/liveliness", `200 "I'm alive!"`
	virtualtime.Test(t, func(t *testing.T) {
		n := network{openaiPort: {"/v1/models": listOf("openai"), health: alive}}
		f := inspected(t, n, core.Pod{HTTP: openaiPort})
		f.wantProbe(t, "idle", core.SawReady)
		n[openaiPort] = routes{anyPath: full, health: alive}
		<-time.After(inspectEvery)
		f.wantProbe(t, "full", core.SawReady)
		if err := f.Problem("p"); err != nil {
			t.Errorf("the full pod has the problem %v", err)
		}
		n[openaiPort] = routes{anyPath: full, health: "503"}
		f.wantProbe(t, "full and draining", core.SawPaused)
		n[openaiPort] = routes{anyPath: "503 no database", health: alive}
		f.wantProbe(t, "broken", core.SawNotReady)
	})
}

func TestWorkerWithoutAPIServesNothing(t *testing.T) {
	for _, path := range []string{"/rerank", "/predict"} {
		virtualtime.Test(t, func(t *testing.T) {
			pod := routes{"/health": "200"}
			f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
			f.ExtraPaths = func() []string { return []string{"/predict"} }
			f.configure("m")
			f.wantProbe(t, "a worker", core.SawNotReady)
			f.wantModels(t, "a worker", "[] map[]")
			if err := f.Problem("p"); !errors.Is(err, errNoAPI) {
				t.Errorf("its problem is %v", err)
			}
			pod[path] = "400"
			<-time.After(inspectEvery)
			f.round(t)
			f.wantObservations(t, "with "+path, "m:ready")
		})
	}
}

func TestServeAs(t *testing.T) {
	tritonWith := func(first, second string) routes {
		index := fmt.Sprintf(`200 [{"name":%q,"state":"READY"},{"name":%q,"state":"READY"}]`, first, second)
		return routes{livePath: "200", "/v2/repository/index": index, "/v2/models/" + second + "/ready": "200"}
	}
	vllm := routes{"/v1/models": strings.ReplaceAll(sglangModels, "sglang", "vllm"), "/health": "200", "/metrics": vllmGauges}
	for name, c := range map[string]struct {
		pod         routes
		stated, own core.ModelName
		problem     string
	}{
		"the only model":     {pod: vllm, own: "m"},
		"the stock ensemble": {pod: tritonWith("preprocessing", "ensemble"), own: "ensemble"},
		"a stated model":     {pod: tritonWith("ensemble", "bls"), stated: "bls", own: "bls"},
		"no list":            {pod: routes{"/v1/embeddings": "405"}, own: "llama"},
		"several models":     {pod: tritonWith("a", "b"), problem: "OWN=llama"},
		"a mistyped model":   {pod: vllm, stated: "n", problem: "OWN=llama"},
	} {
		f := inspected(t, network{httpPort: c.pod}, core.Pod{HTTP: httpPort, ServeAs: "llama", OwnName: c.stated})
		if c.problem != "" {
			if f.wantModels(t, name, "[] map[]"); !strings.Contains(fmt.Sprint(f.Problem("p")), c.problem) {
				t.Errorf("%s: the problem is %v", name, f.Problem("p"))
			}
			continue
		}
		if f.wantObservations(t, name, "llama:ready"); f.pod().OwnName != c.own {
			t.Errorf("%s: requests would name %q", name, f.pod().OwnName)
		}
		f.configure("llama", "mistral", "ensemble")
		f.Refresh("p")
		f.round(t)
		f.wantModels(t, name+", configured", "[{llama 0}] map[]")
	}
	f := inspected(t, network{httpPort: vllm}, core.Pod{HTTP: httpPort, ServeAs: "llama"})
	f.wantModels(t, "with an adapter", "[{llama 0}] map[sql:{llama [p]}]")
	f.wantLoad(t, "llama", 3, 2) // renamed
}

func TestInfinityIsServedWithAndWithoutItsPrefix(t *testing.T) {
	for _, spec := range []core.Pod{{HTTP: httpPort}, {OpenAI: httpPort}, {HTTP: httpPort, Engine: engine.Infinity}} {
		n := network{}
		f := inspected(t, n, spec)
		for _, prefix := range []string{"", "/v1", ""} {
			n[httpPort] = routes{prefix + "/models": listOf("infinity"), "/health": "200", prefix + "/embeddings": "405"}
			for range 3 {
				f.Refresh("p")
				f.round(t)
			}
			f.wantEngine(t, engine.Infinity)
			f.wantObservations(t, "below "+prefix, "m:ready")
			for path, want := range map[string]string{"/v1/embeddings": prefix + "/embeddings", "/rerank": "/rerank"} {
				r := &http.Request{URL: &url.URL{Host: f.pod().OpenAI.String(), Path: path}}
				if f.Prepare(r); r.URL.Path != want {
					t.Errorf("%+v: %s goes to %s, want %s", spec, path, r.URL.Path, want)
				}
			}
		}
	}
}

func TestTEINamesItsModel(t *testing.T) {
	for _, c := range []struct {
		info         string
		serveAs      core.ModelName
		engine, want string
	}{
		{`"model_id":"org/bge","model_type":{"embedding":{}}`, "", engine.TEI, "[{org/bge 0}]"},
		{`"model_id":"org/bge","model_type":{},"served_model_name":"bge"`, "", engine.TEI, "[{bge 0}]"},
		{`"model_id":"org/bge","model_type":{}`, "search", engine.TEI, "[{search 0}]"},
		{`"model_id":"org/bge"`, "", engine.Generic, "[]"},
	} {
		pod := routes{"/health": "200", "/info": "200 {" + c.info + "}", "/embed": "422"}
		f := inspected(t, network{httpPort: pod}, core.Pod{HTTP: httpPort, ServeAs: c.serveAs})
		f.wantEngine(t, c.engine)
		f.wantModels(t, c.info, c.want+" map[]")
		if err := f.Problem("p"); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
