package proxy_test

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

const forever = 24 * time.Hour

// silence scripts a pod of chatEngine: before the given number of the response's writes, it is silent for some time.
// Then it goes on, or drops the connection. The probes that precede a continuation are answered at once.
type silence struct {
	write int
	lasts time.Duration
	dies  bool
}

// midStream is the write after the role and two events with text.
const midStream = 3

// pausingWriter applies a silence to a response.
type pausingWriter struct {
	http.ResponseWriter
	silence
	r *http.Request
}

func (w *pausingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *pausingWriter) Write(p []byte) (int, error) {
	if w.write--; w.write == -1 {
		select {
		case <-time.After(w.lasts):
		case <-w.r.Context().Done():
			panic(http.ErrAbortHandler)
		}
		if w.dies {
			panic(http.ErrAbortHandler)
		}
	}
	return w.ResponseWriter.Write(p)
}

// silentRig has pods that follow scripts, and runs an agent's periodic work. The first request goes to pod a.
type silentRig struct {
	*virtualRig
	counter func() int64      // the progress counter of pod a; nil if it has none
	change  func(*core.Query) // of the request that run sends; may be nil

	mu     sync.Mutex
	starts string // the pods that have got the request, in order
}

func newSilentRig(t *testing.T, pods ...silence) *silentRig {
	return newTunedSilentRig(t, pods)
}

func newTunedSilentRig(t *testing.T, pods []silence, tune ...func(*options)) *silentRig {
	g, healthy := new(silentRig), healthyChat(t)
	g.virtualRig = newVirtualRig(t, len(pods), func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if !bytes.Contains(body, []byte(`"max_tokens":1,`)) && !bytes.Contains(body, []byte(`"max_tokens":1}`)) {
			g.mu.Lock()
			g.starts += string(podOf(r))
			g.mu.Unlock()
			w = &pausingWriter{w, pods[podOf(r)[0]-'a'], r}
		}
		<-time.After(time.Microsecond) // the pool ignores a first token that takes no time
		healthy(w, r)
	}, tune...)
	time.AfterFunc(time.Millisecond, func() {
		for _, pod := range g.pods[1:] {
			g.admit(pod.ID)
		}
	})
	return g
}

// failProbes makes the probes of a pod time out, from a second after the request.
func (g *silentRig) failProbes(pod core.PodID) {
	time.AfterFunc(time.Second, func() { g.pauseProbes(pod) })
}

func (g *silentRig) pauseProbes(pod core.PodID) {
	g.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.Unanswered, Since: time.Now(), Passed: time.Now()})
}

// run sends a streamed chat, and returns the response, its duration and its record.
func (g *silentRig) run(body string) (string, time.Duration, *meter.Account) {
	done := make(chan struct{})
	var agent sync.WaitGroup
	agent.Go(func() { g.superviseUntil(done) })
	defer agent.Wait()
	defer close(done)
	w, began, account := httptest.NewRecorder(), time.Now(), &meter.Account{Arrived: time.Now()}
	r := newRequest(g.t, http.MethodPost, chatURL, strings.NewReader(body))
	req := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: true}}
	if g.change != nil {
		g.change(&req)
	}
	g.proxy.Forward(w, r.WithContext(meter.NewContext(r.Context(), account)), &req)
	return w.Body.String(), time.Since(began), account
}

// superviseUntil reviews the requests, and lets all canaries time out.
func (g *silentRig) superviseUntil(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(pool.CanariesEvery):
		}
		now := time.Now()
		if g.counter != nil {
			g.pool.SetFacts(now, "a", llama, core.Facts{Fingerprint: loaded, Active: -1, Waiting: -1, Generated: g.counter(), At: now})
		}
		for _, c := range g.pool.Canaries(now) {
			g.pool.CanaryDone(now, c, core.SawTimeout)
		}
		g.proxy.MoveStalled()
		g.local.Queue.Free(llama)
	}
}

func TestSilentRequest(t *testing.T) {
	const minute = time.Minute
	seeded := `{"seed":1,` + streamChat[1:]
	for name, c := range map[string]struct {
		engine, body string
		pods         []silence
		probesFail   bool
		starts       string
		takes        time.Duration
	}{
		"a long prompt stays":           {pods: []silence{{1, 5 * minute, false}, {}}, starts: "a", takes: 5 * minute},
		"a withheld tool call stays":    {engine: engine.Ollama, pods: []silence{{midStream, 5 * minute, false}, {}}, starts: "a", takes: 5 * minute},
		"a stream that cannot resume":   {body: seeded, pods: []silence{{midStream, 5 * minute, false}, {}}, starts: "a", takes: 5 * minute},
		"a stream has nowhere to go":    {pods: []silence{{midStream, 5 * minute, false}}, starts: "a", takes: 5 * minute},
		"no output until the timeout":   {pods: []silence{{0, forever, false}, {}}, starts: "ab", takes: 10 * minute},
		"no token until the timeout":    {pods: []silence{{1, forever, false}, {}}, starts: "ab", takes: 10 * minute},
		"a stream stops":                {pods: []silence{{midStream, forever, false}, {}}, starts: "ab", takes: 3 * time.Second},
		"a stream stops at a router":    {engine: engine.VLLMRouter, pods: []silence{{midStream, forever, false}, {}}, starts: "ab", takes: 3 * time.Second},
		"a router reads a long prompt":  {engine: engine.VLLMRouter, pods: []silence{{1, minute, false}, {}}, starts: "a", takes: minute},
		"the stream goes on first":      {pods: []silence{{midStream, minute, false}, {1, forever, false}, {1, forever, false}}, starts: "a(bc|cb)", takes: minute},
		"the copy is lost":              {pods: []silence{{midStream, minute, false}, {1, time.Second, true}}, starts: "abbb", takes: minute},
		"the stream is lost meanwhile":  {pods: []silence{{midStream, 10 * time.Second, true}, {1, minute, false}}, starts: "ab", takes: minute + 3*time.Second},
		"both go on at once":            {pods: []silence{{midStream, 10 * time.Second, false}, {1, 7 * time.Second, false}}, starts: "ab", takes: 10 * time.Second},
		"probes fail":                   {probesFail: true, pods: []silence{{0, forever, false}, {}}, starts: "ab", takes: time.Second},
		"probes fail after the headers": {probesFail: true, pods: []silence{{1, forever, false}, {1, minute, false}}, starts: "ab", takes: minute + time.Second},
		"probes wait behind the prompt": {probesFail: true, pods: []silence{{1, minute, false}, {1, minute, false}}, starts: "ab", takes: minute},
		"the request is lost meanwhile": {probesFail: true, pods: []silence{{0, 10 * time.Second, true}, {0, minute, false}}, starts: "ab", takes: minute + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				g := newSilentRig(t, c.pods...)
				if g.engine = c.engine; c.probesFail {
					g.failProbes("a")
				}
				text, took, account := g.run(cmp.Or(c.body, streamChat))
				if !isWholeChat(text) || took < c.takes || took > c.takes+time.Second {
					t.Errorf("after %s, want %s, got\n%s", took, c.takes, text)
				}
				if !regexp.MustCompile("^" + c.starts + "$").MatchString(g.starts) {
					t.Errorf("started on the pods %q, want %q", g.starts, c.starts)
				}
				if got := fmt.Sprint(account.Input, " ", account.Output); got != fmt.Sprint("2 ", len([]rune(chatText))) {
					t.Errorf("billed %s tokens", got)
				}
				synctest.Wait()
				for _, pod := range g.pool.Pods() {
					if pod.InFlight != 0 {
						t.Errorf("pod %s still holds %d requests", pod.ID, pod.InFlight)
					}
				}
			})
		})
	}
}

func TestTimeoutEndsARequestThatCannotGainByMoving(t *testing.T) {
	never := silence{0, forever, false}
	for name, c := range map[string]struct {
		pods         []silence
		servesOthers bool
		starts       string
	}{
		"its pod works for others": {[]silence{never, {}}, true, "a"},
		"there is no other pod":    {[]silence{never}, false, "a"},
		"it has moved once":        {[]silence{never, never, never}, false, "a[bc]"},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				g := newSilentRig(t, c.pods...)
				if c.servesOthers {
					var tokens int64
					g.counter = func() int64 { tokens++; return tokens }
				}
				text, took, _ := g.run(streamChat)
				timeouts := time.Duration(len(g.starts)) * 10 * time.Minute
				if !strings.Contains(text, "first_byte_timeout") || took != timeouts {
					t.Errorf("after %s, want %s, got\n%s", took, timeouts, text)
				}
				if !regexp.MustCompile("^" + c.starts + "$").MatchString(g.starts) {
					t.Errorf("started on the pods %q, want %q", g.starts, c.starts)
				}
			})
		})
	}
}

func TestPromptThatStopsOtherStreamsIsNotCopiedAtOnce(t *testing.T) {
	for sentAfter, want := range map[time.Duration]time.Duration{time.Second / 2: 30 * time.Second, 2 * time.Second: 3 * time.Second} {
		virtualtime.Test(t, func(t *testing.T) {
			g := newSilentRig(t, silence{1, forever, false}, silence{})
			stream, _ := g.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Streams: true}})
			stream.RecordFirstToken(time.Now(), time.Millisecond, 10)
			g.pool.Canaries(time.Now().Add(pool.TickEvery))
			<-time.After(sentAfter)
			g.pool.SetSuspect("b", llama, true)
			if text, took, _ := g.run(streamChat); !isWholeChat(text) || took < want-time.Second || took > want+time.Second {
				t.Errorf("sent %s after the last token: served after %s, want %s:\n%s", sentAfter, took, want, text)
			}
		})
	}
}

func TestCopyUsesOnlyAFreeSlot(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newSilentRig(t, silence{midStream, forever, false}, silence{})
		time.AfterFunc(time.Second, func() {
			var leases []*pool.Lease
			for range 8 {
				lease, _ := g.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI}, Tried: []core.PodID{"a"}})
				leases = append(leases, lease)
			}
			for range 59 {
				<-time.After(time.Second)
				leases[0].Progress().Mark()
			}
			leases[0].Done(time.Now(), core.Outcome{End: core.EndClientGone})
		})
		if text, took, _ := g.run(streamChat); !isWholeChat(text) || took < time.Minute || took > time.Minute+time.Second {
			t.Errorf("after %s, want a minute, got\n%s", took, text)
		}
	})
}

func TestRequestThatIsLostWithItsCopyGetsNoThirdPod(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newSilentRig(t, silence{0, 10 * time.Second, true}, silence{0, time.Second, true}, silence{0, time.Second, true})
		g.failProbes("a")
		if text, _, _ := g.run(streamChat); len(g.starts) != 2 || !strings.Contains(text, "pod_lost") {
			t.Errorf("started on the pods %q, and got %s", g.starts, text)
		}
	})
}

func TestConversationFollowsItsCopy(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newSilentRig(t, silence{0, forever, false}, silence{})
		next := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Prefix: []uint64{1 << 40}}, Pods: []core.PodID{"b"}}
		g.change = func(r *core.Query) { r.Prefix = next.Prefix }
		g.failProbes("a")
		g.run(streamChat)
		if g.pool.CachedPrefix(time.Now(), next).Cached == 0 {
			t.Errorf("the pods %q got the prompt, but it does not count as cached on b", g.starts)
		}
	})
}

func TestRequestNeverReturnsToAPodThatItLeft(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newSilentRig(t, silence{midStream, forever, false}, silence{midStream, time.Second, true})
		g.run(streamChat)
		if strings.Count(g.starts, "a") != 1 || !strings.HasPrefix(g.starts, "abb") {
			t.Errorf("started on the pods %q", g.starts)
		}
	})
}

func TestOnlyAStillCounterEndsAStreamThatCannotResume(t *testing.T) {
	var rising int64
	for name, c := range map[string]struct {
		pods    int
		counter func() int64
		ends    time.Duration
	}{
		"the counter stands still": {2, func() int64 { return 7 }, 30 * time.Second},
		"there is no other pod":    {1, func() int64 { return 7 }, 600 * time.Second},
		"the counter rises":        {2, func() int64 { rising++; return rising }, 600 * time.Second},
		"there is no counter":      {2, nil, 600 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				g := newSilentRig(t, []silence{{midStream, forever, false}, {}}[:c.pods]...)
				g.counter = c.counter
				text, took, _ := g.run(`{"seed":1,` + streamChat[1:])
				if took < c.ends || took > c.ends+time.Second || !strings.Contains(text, "no token from the pod for too long") {
					t.Errorf("after %s, want %s, got\n%s", took, c.ends, text)
				}
			})
		})
	}
}

func TestPausedPodIsALastResort(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newSilentRig(t, silence{0, time.Minute, false})
		g.failProbes("a")
		<-time.After(2 * time.Second)
		if text, took, _ := g.run(streamChat); !isWholeChat(text) {
			t.Errorf("after %s, got\n%s", took, text)
		}
	})
}

func TestTimeoutMovesARequestOffAStalledPodWhoseChecksFlap(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newSilentRig(t, silence{0, forever, false}, silence{})
		time.AfterFunc(10*time.Minute-3*time.Second, func() {
			g.pool.SetChecks(time.Now(), "b", llama, verdict.Checks{Finding: verdict.NotReady}) // so that no copy starts
			g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Unanswered, Since: time.Now()})
			<-time.After(2*time.Second + pool.CanariesEvery/2) // between two reviews, or one could see only b return
			g.admit("a")
			g.admit("b")
		})
		if text, took, _ := g.run(streamChat); !isWholeChat(text) || took < 10*time.Minute {
			t.Errorf("after %s, got\n%s", took, text)
		}
	})
}
