package engine

import (
	"maps"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/hitrate"
)

var gaugePages = []struct {
	engine, page string
	want         map[core.ModelName]Gauges // nil for an error
}{
	{VLLM, `# TYPE vllm:num_requests_running gauge
vllm:num_requests_running{engine="0",model_name="a/b"} 30.0
vllm:num_requests_running{engine="1",model_name="a/b"} 12.0
vllm:num_requests_waiting{engine="0",model_name="a/b"} 2.0
vllm:num_requests_waiting_by_reason{model_name="a/b",reason="capacity"} 2.0
vllm:kv_cache_usage_perc{engine="0",model_name="a/b"} 0.75
vllm:kv_cache_usage_perc{engine="1",model_name="a/b"} 0.25
other{ not even valid
`, map[core.ModelName]Gauges{"a/b": {42, 2, 0.5}}},
	{SGLang, `sglang:num_running_reqs{model_name="m",tp_rank="0"} 7
sglang:num_running_reqs{model_name="m",tp_rank="1"} 7
`, map[core.ModelName]Gauges{"m": {7, -1, -1}}},
	// Data-parallel attention: tp_rank counts across replicas, each of which has two shards here.
	{SGLang, `sglang:num_running_reqs{model_name="m",dp_rank="0",tp_rank="0"} 5
sglang:num_running_reqs{model_name="m",dp_rank="0",tp_rank="1"} 5
sglang:num_running_reqs{model_name="m",dp_rank="1",tp_rank="2",moe_ep_rank="2"} 4
sglang:num_running_reqs{model_name="m",dp_rank="1",tp_rank="3",moe_ep_rank="3"} 4
`, map[core.ModelName]Gauges{"m": {9, -1, -1}}},
	{SGLang, `sglang:num_queue_reqs{model_name="m",priority=""} 20
sglang:num_queue_reqs{model_name="m",priority="0"} 15
sglang:num_queue_reqs{model_name="m",priority="1"} 5
`, map[core.ModelName]Gauges{"m": {-1, 20, -1}}},
	{LlamaCPP, "llamacpp:requests_processing 2\nllamacpp:requests_deferred 1\n", map[core.ModelName]Gauges{"": {2, 1, -1}}},
	{NIM, "", map[core.ModelName]Gauges{}},
	{NIM, "num_requests_running 3\nnum_requests_waiting -1\ngpu_cache_usage_perc NaN\n", map[core.ModelName]Gauges{"": {3, -1, -1}}},
	{NIM, "num_requests_running{a 1\n", nil},
}

func TestParseCacheCounters(t *testing.T) {
	for name, page := range map[string]string{
		VLLM: `vllm:prefix_cache_queries_total{engine="0",model_name="m"} 3e+09
vllm:prefix_cache_queries_total{engine="1",model_name="m"} 1e+09
vllm:prefix_cache_hits_total{engine="0",model_name="m"} 3e+06
vllm:prefix_cache_hits_created{engine="0",model_name="m"} 1.8e+09
`,
		SGLang: `sglang:prompt_tokens_total{model_name="m",priority="0"} 3e+09
sglang:prompt_tokens_total{model_name="m",priority="1"} 1e+09
sglang:cached_tokens_total{cache_source="device",model_name="m",priority="0"} 2e+06
sglang:cached_tokens_total{cache_source="host",model_name="m",priority="0"} 1e+06
`,
	} {
		got, err := Named(name).Metrics.Parse([]byte(page))
		if want := (hitrate.Tokens{Prompt: 4e9, Cached: 3e6}); err != nil || got.Cache != want {
			t.Errorf("%s: got %v, %v; want %v", name, got.Cache, err, want)
		}
	}
}

func TestParseGauges(t *testing.T) {
	for _, c := range gaugePages {
		got, err := Named(c.engine).Metrics.Parse([]byte(c.page))
		if (err != nil) != (c.want == nil) || !maps.Equal(got.Models, c.want) || got.Asleep {
			t.Errorf("%q: got %v, %v; want %v", c.page, got, err, c.want)
		}
	}
}

func TestAsleepMeansAllReplicas(t *testing.T) {
	for second, want := range map[string]bool{"0": true, "1": false} {
		got, err := Named(VLLM).Metrics.Parse([]byte(`vllm:engine_sleep_state{engine="0",sleep_state="awake"} 0
vllm:engine_sleep_state{engine="0",sleep_state="discard_all"} 1
vllm:engine_sleep_state{engine="1",sleep_state="awake"} ` + second + "\n"))
		if err != nil || got.Asleep != want {
			t.Errorf("second replica's awake gauge is %s: got %+v, %v", second, got, err)
		}
	}
}

func FuzzParseGauges(f *testing.F) {
	for _, c := range cacheSizePages {
		f.Add(c.engine, []byte(c.page))
	}
	for _, c := range gaugePages {
		f.Add(c.engine, []byte(c.page))
	}
	f.Fuzz(func(t *testing.T, name string, page []byte) {
		got, _ := Named(name).Metrics.Parse(page)
		if got.CacheTokens < 0 || got.CacheTokens > maxCacheTokens {
			t.Errorf("a cache of %d tokens", got.CacheTokens)
		}
		for _, g := range got.Models {
			if !(g.Running >= -1 && g.Waiting >= -1 && g.KVCache >= -1 && g.KVCache <= 1) {
				t.Errorf("gauges out of range: %+v", g)
			}
		}
	})
}

func TestGeneratedTokensAddUp(t *testing.T) {
	got, err := Named(VLLM).Metrics.Parse([]byte(`vllm:generation_tokens_total{engine="0",model_name="smol"} 4.8e+09
vllm:generation_tokens_total{engine="1",model_name="smol"} 48.0
`))
	if err != nil || got.Generated != 4_800_000_048 || len(got.Models) != 0 {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestSGLangProgressCountsRunningRequests(t *testing.T) {
	page, err := Named(SGLang).Metrics.Parse([]byte(`sglang:generation_tokens_total{model_name="m"} 1000
sglang:realtime_tokens_total{model_name="m",mode="prefill_compute",tp_rank="0"} 30
sglang:realtime_tokens_total{model_name="m",mode="decode",tp_rank="0"} 7
sglang:realtime_tokens_total{model_name="m",mode="decode",tp_rank="1"} 7
`))
	if err != nil || page.Generated != 37 {
		t.Errorf("got %d, %v; want 37", page.Generated, err)
	}
}

func TestSGLangOpenRequestsOmitProbes(t *testing.T) {
	page, err := Named(SGLang).Metrics.Parse([]byte(`sglang:http_requests_active{endpoint="/metrics",method="GET"} 1.0
sglang:http_requests_active{endpoint="/v1/chat/completions",method="POST"} 2.0
sglang:http_requests_active{endpoint="/v1/responses",method="POST"} 1.0
`))
	if err != nil || page.Open != 3 || len(page.Models) != 0 {
		t.Errorf("got %+v, %v; want 3 open requests", page, err)
	}
}
