package proxy_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

const (
	chatURL    = "/v1/chat/completions"
	streamChat = `{` + chatMessages + `,"max_tokens":64,"stream":true}`
)

// recording is a response of vLLM 0.35.0.
type recording struct {
	status            int
	contentType, body string
}

func recorded(t *testing.T, name string) recording {
	t.Helper()
	text, err := os.ReadFile("testdata/vllm/" + name + ".http")
	if err != nil {
		t.Fatal(err)
	}
	head, body, _ := strings.Cut(string(text), "\n\n")
	res, err := http.ReadResponse(bufio.NewReader(strings.NewReader(head+"\n\n")), nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	return recording{res.StatusCode, res.Header.Get("Content-Type"), body}
}

func (rec recording) serve(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Type", rec.contentType)
	w.WriteHeader(rec.status)
	_, _ = io.WriteString(w, rec.body)
}

// endingAt returns a stream with the start of chatText, followed by the recorded events from the first that has mark.
func (rec recording) endingAt(mark string) recording {
	from := strings.LastIndex(rec.body[:strings.Index(rec.body, mark)], "data: ")
	rec.body = `data: {"id":"id1","choices":[{"delta":{"content":"你好"},"finish_reason":null}]}` + "\n\n" + rec.body[from:]
	return rec
}

// firstThen returns a pod that answers its first n requests with first, and the others with rest.
func firstThen(n int32, first, rest http.HandlerFunc) http.HandlerFunc {
	var requests atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) <= n {
			first(w, r)
		} else {
			rest(w, r)
		}
	}
}

// vllmRig is a rig whose pods are vLLM servers with the same weights.
type vllmRig struct {
	*rig
	dead atomic.Bool // the next health check finds its pod down
}

func newVLLMRig(t *testing.T, tune func(*options), pods ...http.HandlerFunc) *vllmRig {
	t.Helper()
	g := new(vllmRig)
	var addrs []string
	for _, pod := range pods {
		addrs = append(addrs, startPod(t, pod))
	}
	g.rig = newRig(t, func(o *options) {
		o.Admit.MaxWait = patience
		o.Engine = func(core.PodID) string { return engine.VLLM }
		o.Check = func(_ context.Context, pod core.PodID) {
			if g.dead.Swap(false) {
				g.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.NotReady})
			}
		}
		if tune != nil {
			tune(o)
		}
	}, addrs...)
	g.setFingerprints(len(pods))
	return g
}

// open sends an OpenAI request, and returns the response as soon as it has headers.
func (g *rig) open(path, body string) *http.Response {
	g.tb.Helper()
	server := newUnstartedServer(g.tb, func(w http.ResponseWriter, r *http.Request) {
		g.proxy.Forward(w, r, &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: strings.Contains(body, `"stream":true`)}})
	})
	server.Start()
	g.tb.Cleanup(server.Close)
	res, err := g.client.Do(newRequest(g.tb, http.MethodPost, server.URL+path, strings.NewReader(body)))
	if err != nil {
		g.tb.Errorf("no response: %v", err)
		return &http.Response{Body: http.NoBody}
	}
	g.tb.Cleanup(func() { _ = res.Body.Close() })
	return res
}

// chat returns the status and body of the response to an OpenAI request.
func (g *rig) chat(path, body string) (int, string) {
	res := g.open(path, body)
	text, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(text)
}

func isWholeChat(text string) bool {
	return strings.Count(text, "你好") == 1 && strings.Contains(text, `"stop"`) && strings.HasSuffix(text, "[DONE]\n\n") && !strings.Contains(text, "error")
}

func healthyChat(t *testing.T) http.HandlerFunc { return chatEngine{}.handler(t, new(atomic.Int32)) }

func TestServerErrorInAStreamResumesWhateverThePodsHealth(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"python-chat-stream-engine-death", "rust-chat-stream-engine-death"} {
		for _, dead := range []bool{true, false} {
			pod := firstThen(1, recorded(t, name).endingAt(`"error"`).serve, healthyChat(t))
			g := newVLLMRig(t, nil, pod, pod)
			g.dead.Store(dead)
			_, text := g.chat(chatURL, streamChat)
			if !isWholeChat(text) {
				t.Errorf("%s, pod dead: %v; got\n%s", name, dead, text)
			}
			if g.waitForRelease(); !dead && g.blamed() > 0 {
				t.Errorf("%s: a live pod is blamed for an error that the request may have caused", name)
			}
		}
	}
}

func TestServerErrorThatFollowsItsStreamReachesTheClient(t *testing.T) {
	runInVirtualTime(t, "six pods", testRecurringServerError)
}

func testRecurringServerError(t *testing.T) {
	t.Helper()
	var attempts atomic.Int32
	failing := recorded(t, "python-chat-stream-engine-death").endingAt(`"error"`).serve
	pod := func(w http.ResponseWriter, r *http.Request) {
		if attempts.Add(1) == 1 {
			failing(w, r)
			return
		}
		sendChunks(w, r, `{"error":{"message":"again","type":"InternalServerError","code":500}}`)
	}
	g := newVLLMRig(t, nil, pod, pod, pod, pod, pod, pod)
	_, text := g.chat(chatURL, streamChat)
	if g.waitForRelease(); strings.Count(text, "InternalServerError") != 1 || attempts.Load() > 6 || g.blamed() > 0 {
		t.Errorf("%d attempts, and %v pods blamed; got\n%s", attempts.Load(), g.blamed(), text)
	}
}

func TestUnstreamedRequestsOfADeadEngineAreAllRetried(t *testing.T) {
	t.Parallel()
	const requests = 8 // more than any retry budget allows
	var arrived, clients sync.WaitGroup
	arrived.Add(requests)
	death, die := recorded(t, "python-chat-unstreamed-engine-death"), make(chan struct{})
	g := newVLLMRig(t, nil, func(w http.ResponseWriter, r *http.Request) {
		arrived.Done()
		<-die
		death.serve(w, r)
	}, recorded(t, "python-chat-unstreamed").serve)
	g.pool.SetChecks(time.Now(), "b", llama, verdict.Checks{Finding: verdict.Closing})
	for range requests {
		clients.Go(func() {
			if status, text := g.chat(chatURL, `{`+chatMessages+`}`); status != http.StatusOK {
				t.Errorf("got %d %s", status, text)
			}
		})
	}
	arrived.Wait()
	g.pool.SetChecks(time.Now(), "b", llama, verdict.Checks{Finding: verdict.Passing})
	g.dead.Store(true)
	close(die)
	clients.Wait()
}

func TestFullPodQueuesItsRequestAndStaysIn(t *testing.T) {
	t.Parallel()
	const anthropic = "event: error\ndata: {\"type\":\"error\",\"error\":{\"type\":\"overloaded_error\",\"message\":\"Overloaded\"}}\n\n"
	stopped := recording{http.StatusOK, "text/event-stream", "event: message_stop\ndata: {\"type\":\"message_stop\"}\n\n"}
	for name, c := range map[string]struct {
		refusal recording
		path    string
	}{
		"503":            {recorded(t, "python-queue-limit-503-stream"), chatURL},
		"event":          {recorded(t, "python-queue-limit-200-error-event"), chatURL},
		"429":            {recording{http.StatusTooManyRequests, "text/plain", "later"}, chatURL},
		"529":            {recording{529, "text/plain", "later"}, chatURL},
		"messages event": {recording{http.StatusOK, "text/event-stream", anthropic}, "/v1/messages"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const refusals = 6 // enough errors would eject the pod
			served := healthyChat(t)
			if c.path != chatURL {
				served = stopped.serve
			}
			g := newVLLMRig(t, nil, firstThen(refusals, c.refusal.serve, served))
			running, _ := g.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: llama}})
			var client sync.WaitGroup
			client.Go(func() {
				if status, text := g.chat(c.path, streamChat); status != http.StatusOK || !isWholeChat(text) && text != stopped.body {
					t.Errorf("got %d %s", status, text)
				}
			})
			rhumbtest.Eventually(t, patience, func() bool { return g.local.Queue.WaitingFor(llama) == 1 }, "the request to queue")
			running.Done(time.Now(), core.Outcome{End: core.EndServed})
			client.Wait()
			g.waitForRelease()
			if pod := g.pool.Pods()[0]; pod.Why != "" || !pod.State.Takes() || pod.Failed != 0 || pod.Slots >= 8 {
				t.Errorf("the pod is %s with %d failures and %d of its 8 slots", pod.State, pod.Failed, pod.Slots)
			}
		})
	}
}

func TestAbortedResponseNeverLooksComplete(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"python-chat-stream-aborted-by-sleep", "rust-chat-stream-aborted-by-sleep"} {
		for _, seed := range []string{"", `"seed":1,`} {
			pod := firstThen(1, recorded(t, name).endingAt(`"abort"`).serve, healthyChat(t))
			_, text := newVLLMRig(t, nil, pod, pod).chat(chatURL, "{"+seed+streamChat[1:])
			if interrupted := strings.Contains(text, "stream_interrupted") && !strings.Contains(text, "[DONE]"); seed == "" && !isWholeChat(text) || seed != "" && !interrupted {
				t.Errorf("%s with %q: got\n%s", name, seed, text)
			}
		}
	}
	_, text := newVLLMRig(t, nil, recorded(t, "python-messages-stream-aborted-by-sleep").serve).chat("/v1/messages", streamChat)
	if strings.Contains(text, "message_stop") || !strings.Contains(text, "event: error") {
		t.Errorf("an aborted message ends with\n%s", text[max(0, len(text)-400):])
	}
	whole := recorded(t, "python-chat-unstreamed")
	pod := firstThen(1, recorded(t, "python-chat-unstreamed-aborted-by-sleep").serve, whole.serve)
	if _, text := newVLLMRig(t, nil, pod, pod).chat(chatURL, `{`+chatMessages+`}`); text != whole.body {
		t.Errorf("an aborted response was not generated again: %s", text)
	}
}

func TestHarmlessParametersAllowResume(t *testing.T) {
	t.Parallel()
	for parameter, resumes := range map[string]bool{
		`"priority":0`: true, `"cache_salt":"team-a"`: true, `"stop_token_ids":[2]`: true, `"logit_bias":{ }`: true, `"bad_words":[]`: true,
		`"logit_bias":{"2":5}`: false, `"guided_json":{}`: false,
	} {
		pod := chatEngine{cuts: map[int32]int{1: 3}}.handler(t, new(atomic.Int32))
		if _, text := newVLLMRig(t, nil, pod, pod).chat(chatURL, "{"+parameter+","+streamChat[1:]); isWholeChat(text) != resumes {
			t.Errorf("with %s, got\n%s", parameter, text)
		}
	}
}

// openAIRegions is like twoRegions, but the second region is a plain server.
func openAIRegions(t *testing.T, here http.HandlerFunc) *vllmRig {
	t.Helper()
	mux := http.NewServeMux() // which turns away the attempt to speak HTTP/2
	mux.Handle("POST "+chatURL, healthyChat(t))
	there := "http://" + startPod(t, mux.ServeHTTP)
	return newVLLMRig(t, func(o *options) { o.Spill = announcedSpiller{fakeSpiller: &fakeSpiller{urls: []string{there}}} }, here, here, here)
}

func TestFailuresOfLivePodsAreRetriedInAnotherRegion(t *testing.T) {
	t.Parallel()
	death := recorded(t, "python-chat-stream-engine-death")
	death.body = death.body[strings.Index(death.body, `data: {"error"`):]
	for name, c := range map[string]struct {
		pod   http.HandlerFunc
		tried int32
	}{
		"first event":        {death.serve, 2},
		"dropped connection": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 2},
		"idle and full":      {recorded(t, "python-queue-limit-503-stream").serve, 1},
	} {
		var tried atomic.Int32
		g := openAIRegions(t, func(w http.ResponseWriter, r *http.Request) {
			tried.Add(1)
			c.pod(w, r)
		})
		if _, text := g.chat(chatURL, streamChat); !isWholeChat(text) || tried.Load() != c.tried {
			t.Errorf("%s: after %d local attempts, want %d, got\n%s", name, tried.Load(), c.tried, text)
		}
	}
}

func TestRequestThatKillsTwoPodsStaysInItsRegion(t *testing.T) {
	t.Parallel()
	var rig atomic.Pointer[vllmRig]
	g := openAIRegions(t, func(http.ResponseWriter, *http.Request) {
		rig.Load().dead.Store(true)
		panic(http.ErrAbortHandler)
	})
	rig.Store(g)
	if status, text := g.chat(chatURL, streamChat); status != http.StatusBadGateway {
		t.Errorf("got %d %s", status, text)
	}
}

// gated returns a pod that sends the start of a stream, and calls then once gate is closed.
func gated(start string, gate chan struct{}, then http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(strings.NewReader(string(body)))
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, start)
		_ = http.NewResponseController(w).Flush()
		select {
		case <-gate:
			then(w, r)
		case <-r.Context().Done():
		}
	}
}

func TestKeepAlivesLeaveRetriesPossible(t *testing.T) {
	t.Parallel()
	drop := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	waiting, _, _ := strings.Cut(recorded(t, "python-chat-stream-keepalive").body, "data: ")
	invalid := recording{http.StatusBadRequest, "application/json", `{"error":{"message":"too long","code":400}}`}
	for name, c := range map[string]struct {
		start string
		own   time.Duration
		next  http.HandlerFunc
		want  string
	}{
		"the pod's":    {waiting, 0, healthyChat(t), `"stop"`},
		"our own":      {"", time.Millisecond, healthyChat(t), `"stop"`},
		"when resumed": {`data: {"id":"id1","choices":[{"delta":{"content":"你好"}}]}` + "\n\n", time.Millisecond, healthyChat(t), `"stop"`},
		"then invalid": {"", time.Millisecond, invalid.serve, `{"error":{"message":"too long"`},
		"then lost":    {"", time.Millisecond, drop, "stream_interrupted"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			gate := make(chan struct{})
			pod := firstThen(1, gated(c.start, gate, drop), c.next)
			g := newVLLMRig(t, func(o *options) { o.Limits.KeepAlive = c.own }, pod, pod)
			res := g.open(chatURL, streamChat)
			last := ""
			if strings.Contains(c.start, "你好") {
				last = "你好"
			}
			text := readAcrossSilence(t, res.Body, last, gate)
			if res.Header.Get(proxy.RegionHeader) != "here" || !strings.Contains(strings.Join(readByLine(text), ""), c.want) || isWholeChat(text) != (c.want == `"stop"`) {
				t.Errorf("got %v\n%s", res.Header, text)
			}
		})
	}
}

func TestKeepAlivesAreNoTokens(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g := newVLLMRig(t, func(o *options) { o.Limits.Token = 50 * time.Millisecond }, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			for event := `data: {"choices":[{"delta":{"content":"a"}}]}`; r.Context().Err() == nil; event = ": keep-alive" {
				fmt.Fprint(w, event, "\n\n")
				_ = http.NewResponseController(w).Flush()
				<-time.After(time.Millisecond)
			}
		})
		if _, text := g.chat(chatURL, `{"seed":1,`+streamChat[1:]); !strings.Contains(text, "no token from the pod") {
			t.Errorf("the stream ends with %s", text[max(0, len(text)-200):])
		}
	})
}

func TestQueuedStreamGetsNoKeepAlive(t *testing.T) {
	t.Parallel()
	g := newVLLMRig(t, func(o *options) { o.Limits.KeepAlive, o.Admit.MaxWait = time.Millisecond, 50*time.Millisecond }, healthyChat(t))
	for range 8 {
		lease, _ := g.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: llama}})
		defer lease.Done(time.Now(), core.Outcome{End: core.EndServed})
	}
	if status, text := g.chat(chatURL, streamChat); status != http.StatusTooManyRequests {
		t.Errorf("got %d %s", status, text)
	}
	rhumbtest.Eventually(t, patience, func() bool { return g.local.Queue.WaitingFor(llama) == 0 }, "an empty queue")
}
