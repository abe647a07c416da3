package signals_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/signals"
)

func TestWantsReport(t *testing.T) {
	at := netip.MustParseAddrPort("192.0.2.1:8000")
	for name, tt := range map[string]struct {
		page string
		want int // of 100 requests in one second
	}{
		"TensorRT-LLM":  {`nv_trt_llm_kv_cache_block_metrics{model="m",kv_cache_block_type="max"} 9` + "\n", 10},
		"other backend": {`nv_inference_request_success{model="m"} 1` + "\n", 0},
		"no metrics":    {"", 1},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			w := newWorld()
			w.pages[at.String()] = tt.page
			s := run(t, w, signals.DefaultOptions())
			s.SetPods([]core.Pod{{ID: "p", HTTP: at, Metrics: at, Models: []core.PodModel{{Name: "m"}}}})
			got := 0
			for range 100 {
				if wait(10 * time.Millisecond); s.WantsReport("p", "m") {
					got++
				}
			}
			if got != tt.want {
				t.Errorf("%s: %d reports requested, want %d", name, got, tt.want)
			}
		})
	}
}
