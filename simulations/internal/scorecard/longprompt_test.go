package scorecard

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// A pod is silent while it reads a long prompt, so it gets a canary, which waits behind that prompt. One running and one
// waiting request must not be taken for the pod's size.
func TestLongFirstPromptDoesNotShrinkItsPod(t *testing.T) {
	for tokens := 40_000; tokens <= 200_000; tokens += 20_000 {
		for _, streamed := range []bool{true, false} {
			w := gpuPods(4, gpu.DenseH100s, 960_000)
			w.Gateways = 2
			r := newRun(w)
			r.addProxies(Untuned)
			r.pass(3 * time.Second)
			r.call(call{prompt: tokens, tokens: 10, streamed: streamed}, func() {})
			r.pass(20 * time.Second)
			const chats = 400
			for range chats {
				r.call(call{prompt: 100, tokens: 400, streamed: streamed}, func() {})
				r.pass(101 * time.Millisecond)
			}
			for _, p := range r.pods {
				if got := p.Counters().Received; got < chats/len(r.pods)*8/10 {
					t.Errorf("after a prompt of %d tokens, streamed %t, pod %s got %d of %d chats", tokens, streamed, p.id, got, chats)
				}
			}
		}
	}
}
