package engine

import (
	"fmt"
	"testing"
)

// vllmCaches returns a series with the given labels for each of a server's engines.
func vllmCaches(engines int, labels string) (page string) {
	for i := range engines {
		page += fmt.Sprintf("vllm:cache_config_info{engine=\"%d\",%s} 1.0\n", i, labels)
	}
	return page
}

const (
	vllmBlocks  = `block_size="16",num_gpu_blocks="1000"`
	sglangRanks = `sglang:max_total_num_tokens{dp_rank="0",tp_rank="0"} 2e6
sglang:max_total_num_tokens{dp_rank="0",tp_rank="1"} 2e6
sglang:max_total_num_tokens{dp_rank="1",tp_rank="2"} 2e6
`
)

var cacheSizePages = map[string]struct {
	engine, page string
	want         int64
}{
	"blocks":                  {VLLM, vllmCaches(1, vllmBlocks+`,kv_cache_size_tokens="None",kv_offloading_size="None",sliding_window="None"`), 16000},
	"blocks of two engines":   {VLLM, vllmCaches(2, vllmBlocks), 16000},
	"tokens of two engines":   {VLLM, vllmCaches(2, vllmBlocks+`,kv_cache_size_tokens="7000"`), 14000},
	"hybrid with tokens":      {VLLM, vllmCaches(1, vllmBlocks+`,kv_cache_size_tokens="9000",sliding_window="128"`), 9000},
	"window without tokens":   {VLLM, vllmCaches(1, vllmBlocks+`,sliding_window="128"`), 16000},
	"TensorRT-LLM":            {TRTLLM, "trtllm_kv_cache_max_blocks{dp_rank=\"0\"} 100\ntrtllm_kv_cache_max_blocks{dp_rank=\"1\"} 100\ntrtllm_kv_cache_tokens_per_block 32\n", 6400},
	"no size of a block":      {TRTLLM, "trtllm_kv_cache_max_blocks 1000\n", 0},
	"caching off":             {VLLM, vllmCaches(1, vllmBlocks+`,enable_prefix_caching="False"`), 0},
	"offload":                 {VLLM, vllmCaches(1, vllmBlocks+`,kv_offloading_size="64.0"`), 0},
	"connector":               {VLLM, vllmCaches(1, vllmBlocks) + "vllm:external_prefix_cache_queries_total 5e9\n", 0},
	"no connector":            {VLLM, vllmCaches(1, vllmBlocks) + "vllm:external_prefix_cache_queries_total 0\n", 16000},
	"caching on without hits": {VLLM, vllmCaches(1, vllmBlocks) + "vllm:prefix_cache_queries_total 5e9\n", 16000},
	"negative":                {VLLM, vllmCaches(1, `block_size="-16",num_gpu_blocks="-1000"`), 0},
	"not a number":            {VLLM, vllmCaches(1, vllmBlocks+`,kv_cache_size_tokens="NaN"`), 0},
	"huge":                    {VLLM, vllmCaches(1, `block_size="16",num_gpu_blocks="9223372036854775807"`), 0},
	"placeholder block":       {VLLM, vllmCaches(1, `block_size="16",num_gpu_blocks="1"`), 0},
	"router":                  {Dynamo, vllmCaches(1, vllmBlocks), 0},
	"SGLang":                  {SGLang, sglangRanks, 4e6},
	"SGLang with hits":        {SGLang, sglangRanks + "sglang:prompt_tokens_total 5e6\nsglang:cached_tokens_total 9\n", 4e6},
	"SGLang never hits":       {SGLang, sglangRanks + "sglang:prompt_tokens_total 5e6\n", 0},
	"SGLang with HiCache":     {SGLang, sglangRanks + "sglang:hicache_host_total_tokens 8e6\n", 0},
}

func TestCacheSize(t *testing.T) {
	for name, c := range cacheSizePages {
		got, err := Named(c.engine).Metrics.Parse([]byte(c.page))
		if err != nil || got.CacheTokens != c.want || len(got.Models) != 0 {
			t.Errorf("%s: got %+v, %v; want %d tokens", name, got, err, c.want)
		}
	}
}

func TestCacheIsOffOnlyIfNothingKeepsPrompts(t *testing.T) {
	const off = vllmBlocks + `,enable_prefix_caching="False"`
	for page, want := range map[string]bool{
		vllmCaches(1, off):                                                  true,
		vllmCaches(1, vllmBlocks):                                           false,
		vllmCaches(1, off+`,kv_offloading_size="64.0"`):                     false,
		vllmCaches(1, off) + "vllm:external_prefix_cache_queries_total 5\n": false,
		vllmCaches(1, off) + "vllm:prefix_cache_hits_total 5\n":             false,
	} {
		if got, err := Named(VLLM).Metrics.Parse([]byte(page)); err != nil || got.CacheOff != want {
			t.Errorf("%s: got %t, %v; want %t", page, got.CacheOff, err, want)
		}
	}
}

func TestBlockSizeOfVLLM(t *testing.T) {
	for config, want := range map[string]int64{vllmBlocks: 16, `block_size="None"`: 0, `block_size="-16"`: 0} {
		if got, err := Named(VLLM).Metrics.Parse([]byte(vllmCaches(2, config))); err != nil || got.CacheBlock != want {
			t.Errorf("%s: got %d, %v; want %d", config, got.CacheBlock, err, want)
		}
	}
}
