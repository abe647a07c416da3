package listing

import (
	"slices"
	"testing"
)

func TestWeightsAreAlikeWhereverTheyAreMounted(t *testing.T) {
	const cached = "/cache/huggingface/hub/models--meta-llama--Llama-3.1-8B/snapshots/"
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"/weights/llama", "/weights/llama/", true},
		{"/mnt/eu-west-1/llama", "/data/nvme0/models/llama", true},
		{"/mnt/eu/llama/model", "./llama", true},
		{"/mnt/awq/llama", "/data/llama/awq", true},
		{"meta-llama/Llama-3.1-8B", "/models/llama-3.1-8b", true},
		{"meta-llama/Llama-3.1-8B", "s3://bucket/Llama-3.1-8B", true},
		{"meta-llama/Llama-3.1-8B", cached + "0e9e39f249a1", true},
		{cached + "0e9e39f249a1", cached + "8c22764a7e36", false},
		{"meta-llama/Llama-3.1-8B", "acme/Llama-3.1-8B", false},
		{"/weights/llama", "/weights/llama-awq-4bit", false},
		{"/weights/llama", "/weights/awq/llama", false},
		{"/weights/fp8/llama", "/weights/bf16/llama", false},
		{"/weights/v1.1/llama", "/weights/v1.2/llama", false},
		{"/weights/2026-06/llama", "/weights/2026-09/llama", false},
		{"/weights/base/llama", "/weights/finetuned/llama", false},
		{"/weights/llama/1", "/weights/llama/2", false},
		{"/runs/legal/final", "/runs/medical/final", false},
		{"/runs/legal/checkpoint-500", "/runs/medical/checkpoint-500", false},
		{"/legal/model.gguf", "/medical/model.gguf", false},
		{"llama.Q4_K_M.gguf", "llama.Q8_0.gguf", false},
		{"/", "llama", false},
	} {
		a, b := Weights{Path: c.a}, Weights{Path: c.b}
		if a.IsLike(b) != c.want || b.IsLike(a) != c.want {
			t.Errorf("%s and %s: want %v", c.a, c.b, c.want)
		}
	}
}

func TestVersionAndSizeTellWeightsApart(t *testing.T) {
	w := Weights{Path: "/llama", Bytes: 8}
	if w.IsLike(Weights{Path: "/llama", Bytes: 4}) || w.IsLike(Weights{Path: "/llama", Version: "2"}) || !w.IsLike(Weights{Path: "/llama"}) {
		t.Error("want another size or version to differ, and an unknown size to agree")
	}
}

func TestMergeKeepsDistinctWeights(t *testing.T) {
	var all Model
	for _, weights := range [][]Weights{{{Path: "/b/llama"}}, {{Path: "/a/llama-awq"}}, nil, {{Path: "/a/llama"}}} {
		all = all.Merge(Model{Weights: weights})
	}
	if !slices.Equal(all.Weights, []Weights{{Path: "/a/llama"}, {Path: "/a/llama-awq"}}) {
		t.Errorf("got %v", all.Weights)
	}
}
