package proxy_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// TestGRPCInBandErrors checks that in-band errors are counted but do not by themselves
// blame a pod, since they may quote the client.
func TestGRPCInBandErrors(t *testing.T) {
	for _, known := range []bool{false, true} {
		for _, name := range []string{"the request's", "the pod's", "the client's words"} {
			t.Run(fmt.Sprintf("%s, known %v", name, known), func(t *testing.T) {
				pods, addrs := callPods(t, 1)
				var tune func(*options)
				if known {
					tune = withResume(t)
				}
				g := newRig(t, tune, addrs...)
				c := g.openGRPCStream(t)
				id := "bad"
				if name == "the client's words" {
					id = "unavailable, shutting down"
				}
				r := generateRequest(id, "hi", 3)
				if name == "the pod's" {
					pods[0].Zombie("llama", tritontest.Failing)
				} else {
					r.Inputs = r.Inputs[1:] // without the text
				}
				if err := c.Send(r); err != nil {
					t.Fatal(err)
				}
				if heard, err := readResponses(c, id); err != nil || heard[id].err == "" {
					t.Fatalf("%+v, %v", heard[id], err)
				}
				if err := c.CloseSend(); err != nil {
					t.Fatal(err)
				}
				for err := error(nil); err == nil; {
					_, err = c.Recv()
				}
				g.ended(core.EndFailed, 1)
				if n := g.blamed(); n > 0 {
					t.Errorf("blamed %d times", n)
				}
				if n := g.metric("rhumb_proxy_told_errors_total"); !slices.Equal(n, []float64{1}) {
					t.Errorf("counted %v, want 1", n)
				}
			})
		}
	}
}
