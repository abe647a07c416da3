package proxy_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// mortalRig has pods that can die while they work. Requests begin on pod a, and the others join a moment later.
type mortalRig struct {
	*virtualRig
	alive  map[core.PodID]chan struct{}
	dead   sync.Map
	latest atomic.Pointer[core.PodID] // the pod that has last got a request
	peer   http.HandlerFunc           // answers for other regions
	// fatal, if set, says after how long a request with the header X-Fatal kills its pod.
	fatal func(isContinuation bool) time.Duration
}

const (
	firstEvent  = 500 * time.Millisecond
	eventGap    = 2 * time.Second
	wholeAnswer = 20 * time.Second
)

func newMortalRig(t *testing.T, pods int, tune ...func(*options)) *mortalRig {
	g := &mortalRig{alive: map[core.PodID]chan struct{}{}}
	g.virtualRig = newVirtualRig(t, pods, g.serve, tune...)
	for _, pod := range g.pods {
		g.alive[pod.ID] = make(chan struct{})
		time.AfterFunc(time.Millisecond, func() { g.admit(pod.ID) })
	}
	g.check = func(pod core.PodID) {
		if _, is := g.dead.Load(pod); is {
			g.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.NotReady})
		}
	}
	return g
}

// kill ends a pod's requests. A periodic probe finds that out half a second later.
func (g *mortalRig) kill(pod core.PodID) {
	if _, was := g.dead.LoadOrStore(pod, true); !was {
		close(g.alive[pod])
		time.AfterFunc(500*time.Millisecond, func() { g.check(pod) })
	}
}

func (g *mortalRig) deaths() (n int) {
	for range g.dead.Range {
		n++
	}
	return n
}

func (g *mortalRig) serve(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method != http.MethodPost:
		http.Error(w, "only HTTP/1.1", http.StatusHTTPVersionNotSupported)
		return
	case r.Host == "there:1":
		g.peer(w, r)
		return
	}
	g.latest.Store(new(podOf(r)))
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	work := func(d time.Duration) {
		select {
		case <-time.After(d):
		case <-g.alive[podOf(r)]:
			panic(http.ErrAbortHandler)
		}
	}
	isProbe := bytes.Contains(body, []byte(`"max_tokens":1,`)) || bytes.Contains(body, []byte(`"max_tokens":1}`))
	if r.Header.Get("X-Fatal") != "" && !isProbe {
		time.AfterFunc(g.fatal(bytes.Contains(body, []byte("continue_final_message"))), func() { g.kill(podOf(r)) })
	}
	if !bytes.Contains(body, []byte(`"stream":true`)) {
		work(wholeAnswer)
		fmt.Fprint(w, `{"choices":[]}`)
		return
	}
	answer := httptest.NewRecorder()
	healthyChat(g.t)(answer, r)
	w.Header().Set("Content-Type", "text/event-stream")
	for i, event := range strings.SplitAfter(answer.Body.String(), "\n\n") {
		switch {
		case isProbe:
			work(time.Millisecond)
		case i == 0:
			work(firstEvent)
		case i > 1:
			work(eventGap)
		}
		fmt.Fprint(w, event)
		_ = http.NewResponseController(w).Flush()
	}
}

// send reports whether a chat is served, and whether its client is told not to repeat it.
func (g *mortalRig) send(streams bool, fields ...string) (served, blamed bool) {
	w, body := httptest.NewRecorder(), streamChat
	if !streams {
		body = strings.Replace(body, `"stream":true`, `"stream":false`, 1)
	}
	req := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: streams}}
	g.proxy.Forward(w, newRequest(g.t, http.MethodPost, chatURL, strings.NewReader(body), fields...), &req)
	served = w.Code == http.StatusOK && (!streams || isWholeChat(w.Body.String()))
	return served, w.Header().Get("X-Should-Retry") == "false" || strings.Contains(w.Body.String(), "do not send it again")
}

func TestPodsThatDieInTurnCostNoRequest(t *testing.T) {
	gaps := []time.Duration{50 * time.Millisecond, 300 * time.Millisecond, time.Second, 3 * time.Second, 6 * time.Second}
	for name, c := range map[string]struct {
		pods, requests int
		dying          []core.PodID
	}{
		"all but one":           {4, 8, []core.PodID{"a", "b", "c"}},
		"all but one, one user": {4, 1, []core.PodID{"a", "b", "c"}},
		"two of four":           {4, 8, []core.PodID{"a", "b"}},
	} {
		for _, gap := range gaps {
			for _, streams := range []bool{true, false} {
				t.Run(fmt.Sprint(name, "/", gap, "/", streams), func(t *testing.T) {
					virtualtime.Test(t, func(t *testing.T) {
						g := newMortalRig(t, c.pods)
						for i, pod := range c.dying {
							time.AfterFunc(3*time.Second+time.Duration(i)*gap, func() { g.kill(pod) })
						}
						var clients sync.WaitGroup
						for range c.requests {
							clients.Go(func() {
								if served, blamed := g.send(streams); !served {
									t.Errorf("a request failed; blamed: %t", blamed)
								}
							})
						}
						clients.Wait()
					})
				})
			}
		}
	}
}

func TestFatalRequestLeavesAPod(t *testing.T) {
	atOnce := func(bool) time.Duration { return 100 * time.Millisecond }
	slowly := func(bool) time.Duration { return 3 * time.Second }
	atOnePoint := func(isContinuation bool) time.Duration {
		if isContinuation {
			return firstEvent / 2
		}
		return 3 * time.Second
	}
	for name, c := range map[string]struct {
		fatal   func(bool) time.Duration
		streams bool
		inCrowd int // the most pods that it may kill among other requests
	}{
		"stream at once":      {atOnce, true, 2},
		"unstreamed at once":  {atOnce, false, 2},
		"stream at one point": {atOnePoint, true, 3},
		"unstreamed slowly":   {slowly, false, 3},
	} {
		for pods := 3; pods <= 5; pods++ {
			for _, others := range []int{0, 7} {
				t.Run(fmt.Sprint(name, "/", pods, "/", others), func(t *testing.T) {
					virtualtime.Test(t, func(t *testing.T) {
						g := newMortalRig(t, pods)
						g.fatal = c.fatal
						var clients sync.WaitGroup
						for range others {
							clients.Go(func() { g.send(c.streams) })
						}
						served, blamed := g.send(c.streams, "X-Fatal", "1")
						clients.Wait()
						most := 2
						if others > 0 {
							most = min(c.inCrowd, pods-1)
						}
						if served || !blamed || g.deaths() > most {
							t.Errorf("served: %t, blamed: %t; it killed %d pods, want at most %d", served, blamed, g.deaths(), most)
						}
					})
				})
			}
		}
	}
}

// countingSpiller has one region, which may be down to its last pod.
type countingSpiller struct {
	*fakeSpiller
	hasOnePod bool
}

func (countingSpiller) HasTarget(_ time.Time, req core.Query) bool {
	return !slices.Contains(req.ExcludedRegions, "there")
}

func (s countingSpiller) WithoutSparePod(*core.Query) []core.RegionID {
	if s.hasOnePod {
		return []core.RegionID{"there"}
	}
	return nil
}

func TestSuspectLeavesForARegionThatCanSpareAPod(t *testing.T) {
	for _, hasOnePod := range []bool{false, true} {
		for pods := 2; pods <= 3; pods++ {
			virtualtime.Test(t, func(t *testing.T) {
				peer := countingSpiller{&fakeSpiller{urls: []string{"http://there:1"}}, hasOnePod}
				g := newMortalRig(t, pods, func(o *options) { o.Spill = peer })
				var spilled atomic.Int32
				g.peer = func(w http.ResponseWriter, _ *http.Request) {
					spilled.Add(1)
					fmt.Fprint(w, `{"choices":[]}`)
				}
				time.AfterFunc(3*time.Second, func() { g.kill("a") })
				time.AfterFunc(3300*time.Millisecond, func() { g.kill(*g.latest.Load()) })
				if served, blamed := g.send(false); served == hasOnePod || blamed != hasOnePod || served != (spilled.Load() == 1) {
					t.Errorf("%d pods here, only one there: %t; served: %t, blamed: %t, spilled: %d", pods, hasOnePod, served, blamed, spilled.Load())
				}
			})
		}
	}
}
