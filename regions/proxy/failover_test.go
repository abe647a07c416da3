package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

const generate = "/v2/models/llama/generate"

// announcedSpiller is a fakeSpiller that also reports whether it has a target, and whether that has pods.
type announcedSpiller struct {
	*fakeSpiller
	target *pool.Pool // may be nil
}

func (s announcedSpiller) HealthOf(core.RegionID, core.ModelName) evict.Health {
	if s.target != nil && !s.target.HasPodInRotation(llama) {
		return evict.Unanswering
	}
	return evict.Working
}

func (s announcedSpiller) HasTarget(time.Time, core.Query) bool { return len(s.urls) > 0 }

// twoRegions starts a region that spills over to a second one.
func twoRegions(t *testing.T, here, there []http.HandlerFunc) (near, far *rig) {
	t.Helper()
	start := func(pods []http.HandlerFunc, tune func(*options)) *rig {
		var addrs []string
		for _, pod := range pods {
			addrs = append(addrs, startPod(t, pod))
		}
		return newRig(t, tune, addrs...)
	}
	back := announcedSpiller{fakeSpiller: &fakeSpiller{}}
	far = start(there, func(o *options) { o.Region, o.Spill = "there", back })
	near = start(here, func(o *options) { o.Spill = announcedSpiller{&fakeSpiller{urls: []string{far.url}}, far.pool} })
	back.mu.Lock()
	defer back.mu.Unlock()
	back.urls = []string{near.url}
	return near, far
}

// erring returns a pod that counts its requests and answers each with the status.
func erring(status int, requests *atomic.Int32) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		http.Error(w, `{"error":"broken"}`, status)
	}
}

func TestErrorIsRetriedInAnotherRegion(t *testing.T) {
	for _, c := range []struct{ status, pods, tried int }{{500, 1, 1}, {500, 3, 2}, {502, 3, 2}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			var requests atomic.Int32
			var pods []http.HandlerFunc
			for range c.pods {
				pods = append(pods, erring(c.status, &requests))
			}
			here, _ := twoRegions(t, pods, []http.HandlerFunc{echo("there")})
			res, text, err := here.post(generate, "{}")
			if err != nil || res.StatusCode != http.StatusOK || text != "there:2" || int(requests.Load()) != c.tried {
				t.Errorf("got %v %q %v after %d local attempts, want %d", res, text, err, requests.Load(), c.tried)
			}
		})
	}
}

func TestStatefulErrorStaysHere(t *testing.T) {
	var requests atomic.Int32
	here, _ := twoRegions(t, []http.HandlerFunc{erring(500, &requests)}, []http.HandlerFunc{echo("there")})
	if res, _, err := here.post("/v2/models/llama/infer", "{}"); err != nil || res.StatusCode != http.StatusInternalServerError {
		t.Errorf("got %v %v, want the pod's error", res, err)
	}
}

func TestModelThatFailsEverywhereCausesNoStorm(t *testing.T) {
	var attempts atomic.Int32
	pods := []http.HandlerFunc{erring(500, &attempts), erring(500, &attempts)}
	here, _ := twoRegions(t, pods, pods)
	const requests = 200
	for range requests {
		if res, text, err := here.post(generate, "{}"); err != nil || res.StatusCode != http.StatusInternalServerError || !strings.Contains(text, "broken") {
			t.Fatalf("got %v %q %v, want the pod's error", res, text, err)
		}
	}
	if got := attempts.Load(); got > requests*5/4 {
		t.Errorf("%d requests made %d attempts", requests, got)
	}
}

func TestPeerErrorIsRetriedHere(t *testing.T) {
	var requests atomic.Int32
	here, _ := twoRegions(t, []http.HandlerFunc{echo("here")}, []http.HandlerFunc{erring(500, &requests)})
	failModel(t, here.pool)
	if res, text, err := here.post(generate, "{}"); err != nil || text != "here:2" || requests.Load() != 1 {
		t.Errorf("got %v %q %v after %d attempts in the other region, want 1", res, text, err, requests.Load())
	}
}

// failModel gives the pool evidence from many clients that llama fails.
func failModel(t *testing.T, p *pool.Pool) {
	t.Helper()
	for i := range 10 {
		now := time.Now().Add(time.Duration(i) * time.Millisecond)
		lease, _ := p.Claim(now, core.Query{Request: core.Request{Model: llama}})
		lease.Done(now, core.Outcome{End: core.EndFailed})
		lease.RecordResult(now, &core.Request{Key: fmt.Sprint(i)}, pool.FailedHere)
	}
	if got := p.Models(time.Now(), nil)[0].Failing; got != core.Whole {
		t.Fatalf("failing is %d", got)
	}
}

func TestDivertedRequestWaitsForAPeerUntilItsLastChance(t *testing.T) {
	for wait, want := range map[string]string{"20s": "there:2", "1s": "here:2"} {
		here, there := twoRegions(t, []http.HandlerFunc{echo("here")}, []http.HandlerFunc{echo("there")})
		failModel(t, here.pool)
		there.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
		answer := make(chan string)
		go func() {
			_, text, _ := here.post(generate, "{}", "Test-Wait", wait)
			answer <- text
		}()
		if want == "there:2" {
			rhumbtest.Eventually(t, patience, func() bool { return there.pool.Models(time.Now(), nil)[0].Arrivals > 1 }, "the peer refuses, and is asked again")
			there.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Passing})
		}
		if got := <-answer; got != want {
			t.Errorf("with %s to wait, got %q, want %q", wait, got, want)
		}
	}
}

func TestFailingRegionDivertsOnlyIfItCan(t *testing.T) {
	here, _ := twoRegions(t, []http.HandlerFunc{echo("here")}, []http.HandlerFunc{echo("there")})
	full, _ := twoRegions(t, []http.HandlerFunc{echo("here")}, nil)
	for g, want := range map[*rig]string{here: "there:2", full: "here:2", newRig(t, nil, startPod(t, echo("here"))): "here:2"} {
		failModel(t, g.pool)
		if _, text, err := g.post(generate, "{}"); err != nil || text != want {
			t.Errorf("got %q %v, want %q", text, err, want)
		}
	}
}

// stalling returns a pod that reports each request on arrived, and answers only once repaired is closed.
func stalling(arrived chan<- struct{}, repaired <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		arrived <- struct{}{}
		select {
		case <-repaired:
			fmt.Fprint(w, "repaired")
		case <-r.Context().Done():
		}
	}
}

func TestRequestOnAFrozenPodIsCopiedOnlyIfItCan(t *testing.T) {
	for name, c := range map[string]struct {
		path, want string
		start      func(*testing.T, http.HandlerFunc) (entry, stalled *rig)
	}{
		"to another region": {generate, "there:2", func(t *testing.T, pod http.HandlerFunc) (*rig, *rig) {
			here, _ := twoRegions(t, []http.HandlerFunc{pod}, []http.HandlerFunc{echo("there")})
			return here, here
		}},
		"back from another region": {generate, "here:2", func(t *testing.T, pod http.HandlerFunc) (*rig, *rig) {
			here, there := twoRegions(t, []http.HandlerFunc{echo("here")}, []http.HandlerFunc{pod})
			here.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
			return here, there
		}},
		"not without a destination": {generate, "repaired", func(t *testing.T, pod http.HandlerFunc) (*rig, *rig) {
			g := newRig(t, nil, startPod(t, pod))
			return g, g
		}},
		"not if it may have run": {"/v2/models/llama/infer", "repaired", func(t *testing.T, pod http.HandlerFunc) (*rig, *rig) {
			here, _ := twoRegions(t, []http.HandlerFunc{pod}, []http.HandlerFunc{echo("there")})
			return here, here
		}},
	} {
		runInVirtualTime(t, name, func(t *testing.T) {
			arrived, repaired, answer := make(chan struct{}, 8), make(chan struct{}), make(chan string)
			entry, stalled := c.start(t, stalling(arrived, repaired))
			go func() {
				_, text, _ := entry.post(c.path, "{}", "Test-Wait", "10s")
				answer <- text
			}()
			<-arrived
			entry.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Passing})
			stalled.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Unanswered, Since: time.Now()})
			if c.want == "repaired" {
				time.AfterFunc(2*time.Second, func() { close(repaired) })
			}
			var got string
			for got == "" {
				select {
				case got = <-answer:
				case <-time.After(pool.CanariesEvery):
					entry.proxy.MoveStalled()
					stalled.proxy.MoveStalled()
				}
			}
			if got != c.want || len(arrived) > 0 {
				t.Errorf("got %q after %d more attempts on stalled pods, want %q after none", got, len(arrived), c.want)
			}
		})
	}
}
