package proxy_test

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// inferFault is an error in HTTP, or in gRPC if it has a code.
type inferFault struct {
	status  int
	code    rpc.Code
	message string
}

// startPod starts a pod that responds with the fault while fails is set.
func (f inferFault) startPod(t *testing.T, fails *atomic.Bool) string {
	t.Helper()
	handler := func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch broken := fails.Load(); {
		case f.code != rpc.OK && broken:
			rpc.Refuse(w, f.code, f.message)
		case f.code != rpc.OK:
			rpc.Reply(w, nil)
		case broken:
			http.Error(w, `{"error":"`+f.message+`"}`, f.status)
		default:
			_, _ = io.WriteString(w, "{}")
		}
	}
	if f.code != rpc.OK {
		return startH2(t, handler)
	}
	return startPod(t, handler)
}

// client returns a function that sends n inferences in turn, and returns how many have failed.
func (f inferFault) client(t *testing.T, g *rig) func(n int) int {
	t.Helper()
	calls := g.grpcClient(t)
	served := func() bool {
		if f.code != rpc.OK {
			_, err := calls.ModelInfer(t.Context(), &inferencepb.ModelInferRequest{ModelName: string(llama)})
			return err == nil
		}
		res, _, err := g.post("/v2/models/llama/infer", "{}")
		return err == nil && res.StatusCode == http.StatusOK
	}
	return func(n int) (failed int) {
		for range n {
			if !served() {
				failed++
			}
		}
		return failed
	}
}

// steppedClock moves by a microsecond with each reading, and by what a test adds.
type steppedClock struct{ atomic.Int64 }

func (c *steppedClock) tune(o *options) {
	start := time.Now()
	o.Now = func() time.Time { return start.Add(time.Duration(c.Add(int64(time.Microsecond)))) }
	o.Admit.MaxWait = patience
}

func (g *rig) isEjected(pod int) bool { return g.pool.Pods()[pod].State == core.PodEjected }

func TestBrokenPodLeavesAndReturns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fault   inferFault
		engine  string
		clients int
	}{
		"HTTP":               {inferFault{status: http.StatusInternalServerError}, "", 1},
		"HTTP, many clients": {inferFault{status: http.StatusInternalServerError}, "", 20},
		"gRPC":               {inferFault{code: rpc.Internal}, "", 1},
		"gRPC, many clients": {inferFault{code: rpc.Unknown}, "", 20},
		"trtllm-serve":       {inferFault{status: http.StatusBadRequest}, engine.TRTLLM, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var broken, never atomic.Bool
			var clock steppedClock
			broken.Store(true)
			g := newRig(t, func(o *options) { clock.tune(o); runs(c.engine)(o) }, c.fault.startPod(t, &broken), c.fault.startPod(t, &never))
			send := c.fault.client(t, g)
			var clients sync.WaitGroup
			for range c.clients {
				clients.Go(func() {
					for failed := 0; failed < 20 && !g.isEjected(0); {
						failed += send(1)
					}
				})
			}
			if clients.Wait(); !g.isEjected(0) || g.blamed() == 0 || send(20) > 0 {
				t.Fatalf("the broken pod has not left: %+v", g.pool.Pods())
			}
			waitOutEjection := func() (failed int) {
				for range 3 {
					clock.Add(int64(20 * time.Second))
					failed += send(10)
				}
				return failed
			}
			if failed := waitOutEjection(); failed < 1 || failed > 3 {
				t.Errorf("%d trials failed, want one after each ejection", failed)
			}
			broken.Store(false)
			before := g.pool.Pods()[0].Served
			if failed := waitOutEjection(); failed > 0 || g.pool.Pods()[0].Served == before {
				t.Errorf("%d failed after the repair: %+v", failed, g.pool.Pods())
			}
		})
	}
}

func TestOneSenderEjectsNoPodThatAnotherUses(t *testing.T) {
	t.Parallel()
	var broken, never atomic.Bool
	var clock steppedClock
	broken.Store(true) // as if the sender knew which requests go to this pod
	fault := inferFault{status: http.StatusInternalServerError}
	g := newRig(t, clock.tune, fault.startPod(t, &broken), fault.startPod(t, &never))
	lease, _ := g.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: llama, Key: "another"}})
	lease.Done(time.Now(), core.Outcome{End: core.EndServed})
	if failed := fault.client(t, g)(300); failed > 15 || g.isEjected(0) || g.blamed() > 0 {
		t.Errorf("%d of 300 failed: %+v", failed, g.pool.Pods())
	}
}
