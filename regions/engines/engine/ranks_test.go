package engine

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

func TestRanks(t *testing.T) {
	for name, c := range map[string]struct {
		engine, series string
		labels         []string
		stated         int
		want           []int
	}{
		"vLLM":                    {VLLM, "vllm:num_requests_running{engine=%q}", []string{"0", "1"}, 0, []int{1, 2}},
		"one part of a group":     {VLLM, "vllm:num_requests_running{engine=%q}", []string{"5", "4"}, 0, []int{2, 1}},
		"a gap in the numbers":    {VLLM, "vllm:num_requests_running{engine=%q}", []string{"0", "2"}, 0, nil},
		"labels that are no rank": {VLLM, "vllm:num_requests_running{engine=%q}", []string{"-1", "x", "99999"}, 0, nil},
		"SGLang on two machines":  {SGLang, "sglang:num_running_reqs{dp_rank=%q}", []string{"0", "1"}, 4, []int{1, 2, -1, -1}},
		"SGLang without a count":  {SGLang, "sglang:num_running_reqs{dp_rank=%q}", []string{"0", "1"}, 0, nil},
		"TensorRT-LLM":            {TRTLLM, "trtllm_num_requests_running{dp_rank=%q}", []string{"0", "1"}, 0, nil},
	} {
		var text string
		for i, label := range c.labels {
			text += fmt.Sprintf(c.series+" %d\n", label, i+1)
		}
		metrics := Named(c.engine).Metrics
		page, err := metrics.Parse([]byte(text))
		var got []int
		for _, load := range metrics.Ranks(&page, c.stated) {
			got = append(got, load.Running)
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, c.want)
		}
	}
}

func TestEachRankHasItsOwnQueue(t *testing.T) {
	metrics := Named(VLLM).Metrics
	page, err := metrics.Parse([]byte(`vllm:num_requests_running{engine="0"} 5
vllm:num_requests_running{engine="1"} 7
vllm:num_requests_waiting{engine="0"} 0
vllm:num_requests_waiting{engine="1"} 3
`))
	want := []capacity.Load{{Running: 5}, {Running: 7, Waiting: 3}}
	if got := metrics.Ranks(&page, 0); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestRunningRequestsOfAllTensorRTRanksCount(t *testing.T) {
	page, err := Named(TRTLLM).Metrics.Parse([]byte(`trtllm_num_requests_running 12
trtllm_num_requests_waiting 3
trtllm_num_scheduled_requests{dp_rank="0"} 12
trtllm_num_scheduled_requests{dp_rank="1"} 11
`))
	if got := page.Models[""]; err != nil || got.Running != 23 || got.Waiting != 3 {
		t.Errorf("got %+v, %v", got, err)
	}
}
