package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// failing is a pod that can be set to respond with 500, and counts requests.
func failing(fails *atomic.Bool, asked *atomic.Int32) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		asked.Add(1)
		if fails.Load() {
			http.Error(w, `{"error":"something"}`, http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, `{"text_output":"x"}`)
	}
}

// TestAmbiguousErrorAttribution checks that an ambiguous error counts against a pod only if another pod
// serves the request.
func TestAmbiguousErrorAttribution(t *testing.T) {
	for _, tt := range []struct {
		name          string
		path          string
		other         bool // the other pod fails, too
		asked, blamed int  // for ten requests
	}{
		// The budget allows three futile retries. Successful ones are free, and five eject the pod.
		{"the pod's", "generate", false, 15, 5},
		{"the request's", "generate", true, 13, 0},
		{"a request that must not be retried", "infer", false, 10, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var a, b atomic.Bool
			var asked atomic.Int32
			a.Store(true)
			b.Store(tt.other)
			g := newRig(t, nil, startPod(t, failing(&a, &asked)), startPod(t, failing(&b, &asked)))
			for range 10 {
				before := g.blamed()
				res, text, err := g.post("/v2/models/llama/"+tt.path, "{}")
				if err != nil {
					t.Fatal(err)
				}
				if g.blamed() > before && res.StatusCode != http.StatusOK {
					t.Errorf("a pod is blamed, and the answer is %d %s", res.StatusCode, text)
				}
			}
			if n := int(asked.Load()); g.blamed() != tt.blamed || n != tt.asked {
				t.Errorf("%d blamed, %d attempts; want %d and %d", g.blamed(), n, tt.blamed, tt.asked)
			}
		})
	}
}

// TestPodErrorIsRetriedOnce checks that a replayable request is retried once after a pod
// error, and that each failing pod is blamed.
func TestPodErrorIsRetriedOnce(t *testing.T) {
	for _, status := range []int{http.StatusBadGateway, http.StatusGatewayTimeout} {
		for _, c := range []struct {
			name, path             string
			fails                  int32 // number of failing pods
			asked, blamed, answers int
		}{
			{"one pod", "generate", 1, 2, 1, http.StatusOK},
			{"two pods", "generate_stream", 2, 2, 2, status},
			{"a request that must not be retried", "infer", 1, 1, 1, status},
		} {
			var asked atomic.Int32
			pod := func() string {
				return startPod(t, func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					if asked.Add(1) <= c.fails {
						http.Error(w, `{"error":"upstream connect error"}`, status)
						return
					}
					fmt.Fprint(w, `{"text_output":"x"}`)
				})
			}
			g := newRig(t, nil, pod(), pod(), pod())
			res, text, err := g.post("/v2/models/llama/"+c.path, "{}")
			if err != nil || res.StatusCode != c.answers || int(asked.Load()) != c.asked || g.blamed() != c.blamed {
				t.Errorf("%s, %d: %v, %d attempts, %d blamed: %d %s", c.name, status, err, asked.Load(), g.blamed(), res.StatusCode, text)
			}
		}
	}
}

// TestUnavailableIsRetriedOnce checks that UNAVAILABLE is retried once, and relayed if it
// recurs.
func TestUnavailableIsRetriedOnce(t *testing.T) {
	var asked atomic.Int32
	pod := func() string {
		return startH2(t, func(w http.ResponseWriter, r *http.Request) {
			asked.Add(1)
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set("Grpc-Status", "14")
			w.Header().Set("Grpc-Message", "upstream connect error")
		})
	}
	g := newRig(t, withResume(t), pod(), pod(), pod())
	c := g.openGRPCStream(t)
	_ = c.Send(generation("1", 1))
	_ = c.CloseSend()
	if _, err := c.Recv(); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "upstream connect error") {
		t.Error(err)
	}
	rhumbtest.Eventually(t, patience, func() bool { return g.blamed() == 2 }, "both pods that reported an error are blamed")
	if n := asked.Load(); n != 2 {
		t.Errorf("%d attempts", n)
	}
}

// blamed is how many failures the pool holds against the pods.
func (g *rig) blamed() int {
	n := 0
	for _, p := range g.pool.Pods() {
		n += int(p.Failed)
	}
	return n
}

// TestStreamErrorAttribution checks that an error in the first event counts against the pod if a
// retry or resumption succeeds.
func TestStreamErrorAttribution(t *testing.T) {
	const going = `data: {"error":"Stub process is not healthy"}` + "\n\n"
	for _, c := range []struct {
		name, more string
		both       bool
		blamed     int
	}{
		{"anew", `,"seed":1`, false, 1},
		{"going on", "", false, 1},
		{"both", `,"seed":1`, true, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var asked atomic.Int32
			parts := func(n int32) ([]string, bool) {
				if n == 1 || c.both {
					return []string{going}, false
				}
				return []string{lastEvent}, false
			}
			g := newRig(t, withResume(t), eventsPod(t, &asked, parts), eventsPod(t, &asked, parts))
			g.setFingerprints(2)
			if _, _, err := g.post("/v2/models/llama/generate_stream", `{"text_input":"x","parameters":{"stream":true,"max_tokens":9`+c.more+`}}`); err != nil {
				t.Fatal(err)
			}
			if n := g.blamed(); n != c.blamed || asked.Load() != 2 {
				t.Errorf("%d attempts, %d blamed; want %d", asked.Load(), n, c.blamed)
			}
		})
	}
}

// TestDeadBackendCountsAsPodFailure: Triton answers 400 to a generation whose backend has died, and
// readiness with 200.
func TestDeadBackendCountsAsPodFailure(t *testing.T) {
	for _, both := range []bool{false, true} {
		var asked atomic.Int32
		pod := func(dead bool) string {
			return startPod(t, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				asked.Add(1)
				if dead {
					http.Error(w, `{"error":"Stub process 'llama_0_0' is not healthy."}`, http.StatusBadRequest)
					return
				}
				fmt.Fprint(w, `{"text_output":"x"}`)
			})
		}
		g := newRig(t, nil, pod(true), pod(both))
		res, text, err := g.post("/v2/models/llama/generate", "{}")
		if want := map[bool]int{false: http.StatusOK, true: http.StatusBadRequest}[both]; err != nil || res.StatusCode != want {
			t.Errorf("%v, %s %s", err, res.Status, text)
		}
		if n := g.blamed(); asked.Load() > 2 || both && n > 0 || !both && asked.Load() == 2 && n != 1 {
			t.Errorf("both %v: %d attempts, %d blamed", both, asked.Load(), n)
		}
	}
}

// TestRejectedRetryIsNotPodFailure checks that the first pod is not blamed if the second rejects
// the request.
func TestRejectedRetryIsNotPodFailure(t *testing.T) {
	answers := func(status int) string {
		return startPod(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			http.Error(w, `{"error":"inputs"}`, status)
		})
	}
	g := newRig(t, nil, answers(http.StatusInternalServerError), answers(http.StatusBadRequest))
	for range 10 {
		if _, _, err := g.post("/v2/models/llama/generate", "{}"); err != nil {
			t.Fatal(err)
		}
	}
	if n := g.blamed(); n > 0 {
		t.Errorf("blamed %d times", n)
	}
}

// TestMalformedJSONIsClientError checks that invalid JSON is rejected before Triton can return
// 500 for it.
func TestMalformedJSONIsClientError(t *testing.T) {
	var fails atomic.Bool
	var asked atomic.Int32
	fails.Store(true)
	g := newRig(t, nil, startPod(t, failing(&fails, &asked)), startPod(t, failing(&fails, &asked)))
	for _, path := range []string{"generate", "generate_stream"} {
		for _, body := range []string{"{bad json", "", `{"a":1}x`, "\x00"} {
			res, text, err := g.post("/v2/models/llama/"+path, body)
			if err != nil || res.StatusCode != http.StatusBadRequest {
				t.Errorf("%s %q: %v %s, %v", path, body, res, text, err)
			}
		}
	}
	if asked.Load() > 0 || g.blamed() > 0 {
		t.Errorf("%d attempts, %d blamed", asked.Load(), g.blamed())
	}
	g.ended(core.EndClientGone, 8)
}
