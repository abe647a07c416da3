package inventory

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// recorded returns a route that answers with a response of vLLM 0.35.0 or Ollama 0.24.0. The metrics pages are cut
// down to the families that concern load and sleep.
func recorded(t *testing.T, name string) string {
	t.Helper()
	body, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return "200 " + string(body)
}

// configure names the pod's models.
func (f *fixture) configure(names ...core.ModelName) {
	pod := f.entries[0].pod
	pod.Models = nil
	for _, name := range names {
		pod.Models = append(pod.Models, core.PodModel{Name: name})
	}
	f.SetPods([]core.Pod{pod})
}

// wantSights runs a round on the catalog's pod.
func (f *fixture) wantObservations(t *testing.T, when, want string) {
	t.Helper()
	got := map[core.ModelName]core.ObservationKind{}
	f.Check(t.Context(), *f.pod(), func(name core.ModelName, observed core.ObservationKind) { got[name] = observed })
	if fmt.Sprint(got) != "map["+want+"]" {
		t.Errorf("%s: saw %v, want %s", when, got, want)
	}
}

func TestSleepingVLLMIsPaused(t *testing.T) {
	for _, frontend := range []string{"python", "rust"} {
		awake, asleep := recorded(t, "vllm-"+frontend+"-metrics-awake.txt"), recorded(t, "vllm-"+frontend+"-metrics-asleep.txt")
		pod := routes{"/v1/models": recorded(t, "vllm-"+frontend+"-models.json"), "/health": "200"}
		f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
		if e := f.Server("p").Engine; e.Name != engine.VLLM || !e.Resumes(engine.ChatAPI, false) {
			t.Fatalf("%s frontend: found %+v", frontend, e)
		}
		scrape := func(page string) {
			pod["/metrics"] = page
			if got, err := f.Metrics(t.Context(), f.pod().Metrics); err != nil || got.Models["smol"].Batch == nil {
				t.Errorf("%s frontend: scraped %+v, %v", frontend, got, err)
			}
		}
		scrape(awake)
		f.wantObservations(t, frontend+" awake", "smol:ready")
		scrape(asleep)
		f.wantObservations(t, frontend+" asleep", "smol:paused")
		pod["/metrics"] = awake
		f.wantObservations(t, frontend+" woken, before the next scrape", "smol:ready")
		scrape(asleep)
		pod["/metrics"] = "404"
		f.wantObservations(t, frontend+" restarted without metrics", "smol:ready")
		pod["/health"] = "503"
		f.wantObservations(t, frontend+" with a dead engine", "smol:not-ready")
	}
}

const sglangModels = `200 {"data":[{"id":"m","owned_by":"sglang"},{"id":"sql","owned_by":"sglang","parent":"m"}]}`

func TestUnreadySGLangIsPaused(t *testing.T) {
	pod := routes{"/v1/models": sglangModels, "/ready": "503"}
	f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
	f.wantObservations(t, "starting", "m:paused")
	pod["/ready"] = "200"
	f.wantObservations(t, "ready", "m:ready")
}

func TestSGLangInfoPath(t *testing.T) {
	const current, deprecated = `200 {"model_path":"current"}`, `200 {"model_path":"deprecated"}`
	fingerprint := func(pod routes, wantPath string) core.Fingerprint {
		pod["/v1/models"] = sglangModels
		f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
		got, err := f.Fingerprint(t.Context(), openaiPort, "m")
		if path := f.Server("p").Engine.InfoPath; err != nil || path != wantPath {
			t.Errorf("asked %s, want %s; error %v", path, wantPath, err)
		}
		return got
	}
	both := fingerprint(routes{"/model_info": current, "/get_model_info": deprecated}, "/model_info")
	if both != fingerprint(routes{"/get_model_info": current}, "/get_model_info") {
		t.Error("an older release with the same weights has another fingerprint")
	}
	if both == fingerprint(routes{"/model_info": deprecated}, "/model_info") {
		t.Error("other weights have the same fingerprint")
	}
}

func TestCatalogNamesTheWeights(t *testing.T) {
	for want, pod := range map[string]routes{
		`["/a/m"]`:                {"/v1/models": `200 {"data":[{"id":"m","owned_by":"vllm","root":"/a/m"}]}`},
		`["/b/m"]`:                {"/v1/models": sglangModels, "/model_info": `200 {"model_path":"/b/m","weight_version":"default"}`},
		`["/b/m" in version "7"]`: {"/v1/models": sglangModels, "/model_info": `200 {"model_path":"/b/m","weight_version":"7"}`},
		`["m.gguf" of 9 bytes]`:   {"/v1/models": `200 {"data":[{"id":"m","owned_by":"llamacpp","meta":{"size":9}}]}`, "/props": `200 {"model_path":"m.gguf"}`},
		`[]`:                      {"/v1/models": `200 {"data":[{"id":"m"}]}`},
	} {
		c := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort}).Catalog(nil, nil, &Catalog{})
		if got := fmt.Sprint(c.Described["m"].Weights); got != want || c.Described["m:sql"].Weights != nil {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// spellings returns the model that each short name of a catalog means.
func spellings(c Catalog) map[core.ModelName]core.ModelName {
	means := map[core.ModelName]core.ModelName{}
	for _, e := range names.Of("eu", slices.Collect(maps.Values(c.Described))...).Entries() {
		for _, short := range e.Spellings {
			means[short] = e.Name
		}
	}
	return means
}

func TestSGLangAdapterNames(t *testing.T) {
	f := inspected(t, network{openaiPort: {"/v1/models": sglangModels}}, core.Pod{OpenAI: openaiPort})
	want := func(when, want string) {
		t.Helper()
		c := f.Catalog(nil, nil, &Catalog{})
		if got := fmt.Sprint(c.Pods[0].Models, c.Adapters, spellings(c)); got != want {
			t.Errorf("%s: got %s, want %s", when, got, want)
		}
	}
	const served = "[{m 0}] map[m:sql:{m [p]}] map[sql:m:sql]"
	want("discovered", served)
	for _, configured := range [][]core.ModelName{{"m", "sql"}, {"m", "m:sql"}, {"m", "sql", "m:sql"}} {
		f.configure(configured...)
		want(fmt.Sprint("configured as ", configured), served)
	}
	f.configure("m")
	want("not configured", "[{m 0}] map[] map[]")
}

func TestSynonymsAreUnambiguous(t *testing.T) {
	pod := func(name string, models ...engine.Model) state {
		return state{pod: core.Pod{Models: []core.PodModel{{Name: core.AnyModel}}}, server: Server{Engine: engine.Named(name), Models: models}}
	}
	sglang := func(base core.ModelName) state {
		return pod(engine.SGLang, engine.Model{Name: base}, engine.Model{Name: base + ":sql", Base: base})
	}
	ollama := pod(engine.Ollama, engine.Model{Name: "m:latest"})
	for name, c := range map[string]struct {
		pods []state
		want int
	}{
		"replicas":                  {[]state{sglang("a"), sglang("a"), ollama, ollama}, 2},
		"an adapter of two models":  {[]state{sglang("a"), sglang("b"), sglang("a")}, 0},
		"a model of the short name": {[]state{ollama, pod(engine.VLLM, engine.Model{Name: "m"}), ollama}, 0},
		"an engine without tags":    {[]state{pod(engine.VLLM, engine.Model{Name: "m:latest"})}, 0},
	} {
		if got := spellings(resolve(c.pods, nil, nil)); len(got) != c.want {
			t.Errorf("%s: synonyms %v, want %d", name, got, c.want)
		}
	}
}

func TestOllama(t *testing.T) {
	pod := routes{"/v1/models": recorded(t, "ollama-models-empty.json"), "/api/version": recorded(t, "ollama-version.json")}
	f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
	if got := f.Server("p").Engine.Name; got != engine.Ollama {
		t.Errorf("without models, it is taken for %q", got)
	}
	pod["/v1/models"] = recorded(t, "ollama-models.json")
	f.round(t)
	f.wantObservations(t, "discovered", "acme/tuned:latest:ready smol:135m:ready smol:latest:ready")
	want := map[core.ModelName]core.ModelName{"smol": "smol:latest", "acme/tuned": "acme/tuned:latest"}
	if got := spellings(f.Catalog(nil, nil, &Catalog{})); !maps.Equal(got, want) {
		t.Errorf("synonyms %v, want %v", got, want)
	}
	f.configure("smol", "smol:1b")
	f.wantObservations(t, "configured", "smol:ready smol:1b:not-ready")
	if got := spellings(f.Catalog(nil, nil, &Catalog{})); len(got) != 0 {
		t.Errorf("a configured name is a synonym: %v", got)
	}
	if _, err := f.Fingerprint(t.Context(), openaiPort, "smol"); err != nil {
		t.Error(err)
	}
}

func TestCanaryMayWaitForAModelToLoad(t *testing.T) {
	for owner, want := range map[string]core.ObservationKind{"library": 0, "vllm": core.SawTimeout} {
		virtualtime.Test(t, func(t *testing.T) {
			n := network{openaiPort: {"/v1/models": listOf(owner)}}
			f := inspected(t, n, core.Pod{OpenAI: openaiPort})
			n[openaiPort], f.requests = nil, 1
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if got, _ := f.Canary(ctx, *f.pod(), "m", "hi"); got != want {
				t.Errorf("%s: saw %v, want %v", owner, got, want)
			}
		})
	}
}

func TestOverloadSaysNothingAboutHealth(t *testing.T) {
	for _, path := range []string{"/v1/models", "/health"} {
		for _, status := range []string{"429", "529"} {
			pod := routes{"/v1/models": listOf("vllm"), "/health": "200"}
			f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
			pod[path] = status
			f.wantObservations(t, path+" "+status, "m:nothing")
		}
	}
}

func TestLostHostTimesOutSoonerThanASlowServer(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		n := network{openaiPort: {"/v1/models": listOf("vllm")}}
		f := inspected(t, n, core.Pod{OpenAI: openaiPort})
		timesOutAfter := func(when string, want time.Duration) {
			began := time.Now()
			if f.wantObservations(t, when, "m:timeout"); time.Since(began) != want {
				t.Errorf("%s: timed out after %v, want %v", when, time.Since(began), want)
			}
		}
		n[openaiPort] = nil
		timesOutAfter("slow server", 2*time.Second)
		f.dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		timesOutAfter("lost host", 400*time.Millisecond)
	})
}

func TestEachMissingModelIsLogged(t *testing.T) {
	f := inspected(t, network{openaiPort: {"/v1/models": listOf("vllm")}}, core.Pod{OpenAI: openaiPort})
	f.configure("m", "one", "two")
	for range 2 {
		f.wantObservations(t, "configured", "m:ready one:not-ready two:not-ready")
	}
	if logs := f.logs.String(); strings.Count(logs, "does not list the model") != 2 {
		t.Error(logs)
	}
}

func TestOllamasWeightsAreComparedByDigest(t *testing.T) {
	weightsOf := func(digest string) ([]listing.Weights, core.Fingerprint) {
		f := inspected(t, network{openaiPort: {
			"/v1/models": recorded(t, "ollama-models.json"), "/api/version": recorded(t, "ollama-version.json"),
			"/api/tags": `200 {"models":[{"name":"smol:135m","digest":"0000"},{"name":"smol:latest","digest":"` + strings.Repeat(digest, 32) + `"}]}`,
		}}, core.Pod{OpenAI: openaiPort})
		fingerprint, err := f.Fingerprint(t.Context(), openaiPort, "smol")
		if err != nil {
			t.Fatal(err)
		}
		return f.Catalog(nil, nil, &Catalog{}).Described["smol:latest"].Weights, fingerprint
	}
	weights, fingerprint := weightsOf("a1")
	for digest, want := range map[string]bool{"a1": true, "b2": false} {
		if other, f := weightsOf(digest); len(other) != 1 || listing.Covers(weights, other) != want || (f == fingerprint) != want {
			t.Errorf("%s: the weights are %v and %v, and the fingerprints %v and %v", digest, weights, other, fingerprint, f)
		}
	}
}
