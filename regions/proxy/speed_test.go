package proxy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// Triton repeats much more than a token in each event, so the bytes of a stream say little about its work.
func TestTheSizeOfEventsMakesNoPodLookSlow(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		pod := func(padding int) string {
			return startPod(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "text/event-stream")
				for range 50 {
					<-time.After(20 * time.Millisecond)
					fmt.Fprintf(w, "data: {\"model_name\":%q,\"text_output\":\" a\"}\n\n", strings.Repeat("m", padding))
					_ = http.NewResponseController(w).Flush()
				}
			})
		}
		g := newRig(t, nil, pod(1), pod(500))
		for range 40 {
			if _, _, err := g.post("/v2/models/llama/generate_stream", `{"text_input":"hi"}`); err != nil {
				t.Fatal(err)
			}
			g.waitForRelease()
			g.pool.Tick(time.Now())
		}
		for _, p := range g.pool.Pods() {
			if p.Served == 0 || p.Why != "" {
				t.Errorf("pod %s has served %d requests, and is %q", p.ID, p.Served, p.Why)
			}
		}
	})
}
