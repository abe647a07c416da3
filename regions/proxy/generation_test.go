package proxy_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

const greedy = `"temperature":0,`

// memoryPayload is a client's request for a test that needs no network.
type memoryPayload string

func (p memoryPayload) Open(func()) io.ReadCloser { return io.NopCloser(strings.NewReader(string(p))) }
func (p memoryPayload) Length() int64             { return int64(len(p)) }
func (p memoryPayload) Whole() bool               { return true }

// relayScripted does the proxy's part without a network. The nth response that is not a probe's breaks after cuts[n]
// events.
func relayScripted(s scripted, request string, hold bool, cuts ...int) (stream string, billed usage.Tokens) {
	return relayFrom(s, s.servePod, request, hold, cuts...)
}

func (s scripted) newEvents(request string) *answer.Events {
	profile := map[string]resume.Profile{chatURL: resume.Chat(), messagesURL: resume.Messages(), responsesURL: resume.Responses()}[s.path]
	return answer.NewEvents(profile, resume.DefaultLimits(), memoryPayload(request), io.NewSectionReader(strings.NewReader(request), 0, int64(len(request))))
}

// destination returns the events of a response, and what is known about their source.
type destination func(body []byte) ([]string, resume.Support, error)

func (s scripted) servePod(body []byte) ([]string, resume.Support, error) {
	return s.respond(body), resume.Support{Continues: true, Reasoning: s.engine == engine.LlamaCPP, Repeats: s.engine == engine.VLLM && s.path == messagesURL}, nil
}

// serveRegion is a region that takes streams over.
func (s scripted) serveRegion(request []byte) ([]string, resume.Support, error) {
	e := s.newEvents(string(request))
	for e.TakeOver(); ; {
		body, _ := io.ReadAll(e.Open(nil))
		events, support, _ := s.servePod(body)
		if e.ServedBy(support); !e.Probing() {
			support.Measures, support.Measured = true, e.Measurement()
			return events, support, nil
		}
		e.Hear([]byte(strings.Join(events, "")))
		if err := e.Advance(); err != nil {
			return nil, support, err
		}
	}
}

func relayFrom(s scripted, serve destination, request string, hold bool, cuts ...int) (stream string, billed usage.Tokens) {
	e := s.newEvents(request)
	if hold {
		e.HoldCalls()
	}
	var out strings.Builder
	for begun := false; ; {
		body, _ := io.ReadAll(e.Open(nil))
		events, support, err := serve(body)
		if err != nil {
			return out.String() + string(e.Interrupt(err.Error())), e.Usage()
		}
		e.ServedBy(support)
		probing, broken := e.Probing(), false
		if !probing && len(cuts) > 0 {
			events, broken, cuts = events[:min(cuts[0], len(events))], cuts[0] < len(events), cuts[1:]
		}
		h := e.Hear([]byte(strings.Join(events, "")))
		if !broken && h.Cut == nil {
			h = h.Then(e.Over(nil))
		}
		out.Write(h.Out)
		err = h.Cut
		switch begun = begun || h.Some; {
		case err != nil:
		case probing:
			err = e.Advance()
		case !broken:
			return out.String(), e.Usage()
		case begun:
			var last []byte
			last, err = e.Continue(time.Time{})
			out.Write(last)
		}
		if errors.Is(err, resume.ErrComplete) {
			return out.String(), e.Usage()
		} else if err != nil {
			return out.String() + string(e.Interrupt(err.Error())), e.Usage()
		}
	}
}

// checkOutcome checks that a stream is like the uninterrupted one, or is a beginning of that with the typed error.
func checkOutcome(t *testing.T, s scripted, name, stream string, hold bool) (resumed bool) {
	t.Helper()
	got, err := assemble(stream)
	switch whole := s.uncut(t); {
	case err != nil:
		t.Errorf("%s: %v", name, err)
	case got.Interrupted && hold && got.Calls != "":
		t.Errorf("%s: the client has part of a call: %s", name, got.Calls)
	case got.Interrupted:
		if !strings.HasPrefix(whole.Thought, got.Thought) || !strings.HasPrefix(whole.Text, got.Text) {
			t.Errorf("%s: the client has %+v", name, got)
		}
	case got != whole:
		t.Errorf("%s: got\n%+v, want\n%+v", name, got, whole)
	}
	return !got.Interrupted
}

func TestCutAtEveryEvent(t *testing.T) {
	slowtest.SkipSlow(t, "it repeats for every event what shorter tests do once")
	forEachScripted(t, func(t *testing.T, s scripted) {
		events := len(splitEvents(s.whole()))
		firstThought, firstText := s.eventsBefore("Two"), s.eventsBefore(`"Let"`)
		firstCall := s.eventsBefore(map[string]string{chatURL: "tool_calls", messagesURL: "tool_use", responsesURL: `"function_call"`}[s.path])
		for _, mode := range []struct {
			members string
			hold    bool
		}{{"", false}, {"", true}, {greedy, true}} {
			for cut := 1; cut <= events; cut++ {
				name := fmt.Sprintf("%+v, cut after %d events", mode, cut)
				stream, billed := relayScripted(s, scriptedRequest(s.path, mode.members), mode.hold, cut)
				resumed := checkOutcome(t, s, name, stream, mode.hold)
				if resumed && (billed.Input != scriptedInput || billed.Output != scriptedOutput || billed.Estimated) {
					t.Errorf("%s: billed %+v", name, billed)
				}
				if cut == events && stream != s.whole() {
					t.Errorf("%s: an uninterrupted stream was changed", name)
				}
				possible := s.path != messagesURL && cut >= firstText
				if s.engine == engine.LlamaCPP {
					possible = cut != firstThought+1 // the probes cannot show that one token of reasoning is kept
				}
				if !resumed && (possible && (mode.hold || cut <= firstCall) || mode.members == greedy || cut < firstThought) {
					t.Errorf("%s: not resumed: %s", name, stream[strings.LastIndex(stream, "data:"):])
				}
			}
		}
	})
}

func TestHandoverContinuesLikeProbesInOneRequest(t *testing.T) {
	slowtest.SkipSlow(t, "it repeats for every event what shorter tests do once")
	forEachScripted(t, func(t *testing.T, s scripted) {
		for _, members := range []string{"", greedy} {
			for cut := range len(splitEvents(s.whole())) {
				request, cuts, requests := scriptedRequest(s.path, members), []int{cut + 1, 9}, 0
				got, gotUsage := relayFrom(s, func(body []byte) ([]string, resume.Support, error) {
					requests++
					return s.serveRegion(body)
				}, request, true, cuts...)
				if want, wantUsage := relayScripted(s, request, true, cuts...); got != want || gotUsage != wantUsage || requests > 1+len(cuts) {
					t.Errorf("%q, cuts %v: %d requests gave %+v and\n%s\nwant %+v and\n%s", members, cuts, requests, gotUsage, got, wantUsage, want)
				}
			}
		}
	})
}

func TestCutTwice(t *testing.T) {
	slowtest.SkipSlow(t, "it repeats for every event what shorter tests do once")
	forEachScripted(t, func(t *testing.T, s scripted) {
		for first := 7; first < 70; first += 18 {
			for second := 1; second < 70; second += 11 {
				name := fmt.Sprintf("cuts after %d and %d events", first, second)
				if stream, _ := relayScripted(s, scriptedRequest(s.path, greedy), true, first, second); !checkOutcome(t, s, name, stream, true) {
					t.Errorf("%s: not resumed: %s", name, stream[strings.LastIndex(stream, "data:"):])
				}
			}
		}
	})
}

// TestUnfitEngineGivesAnError checks the probes against engines that would repeat or lose output.
func TestUnfitEngineGivesAnError(t *testing.T) {
	forEachScripted(t, func(t *testing.T, s scripted) {
		closing, dropping := s, s
		closing.closes, dropping.dropsThought = true, true
		for _, unfit := range []scripted{closing, dropping} {
			for _, mark := range []string{"lookup", "skies"} {
				name, cut := fmt.Sprintf("%+v before %q", unfit, mark), s.eventsBefore(mark)
				if stream, _ := relayScripted(unfit, scriptedRequest(s.path, ""), true, cut); checkOutcome(t, s, name, stream, true) {
					t.Errorf("%s: resumed", name)
				}
			}
		}
		if stream, _ := relayScripted(dropping, scriptedRequest(s.path, greedy), true, s.eventsBefore("skies")); !checkOutcome(t, s, "greedy", stream, true) {
			t.Error("greedy output was not generated again")
		}
	})
}

func TestResumeOfALargeRequest(t *testing.T) {
	long := strings.Repeat("x", 10_000)
	for last, resumes := range map[string]bool{
		`{"role":"user","content":"go"}`:                  true,
		`{"type":"function_call_output","output":"fine"}`: true,
		`{"type":"function_call","name":"f"}`:             false,
		`{"type":"item_reference"}`:                       false,
	} {
		s := scripted{engine: engine.VLLM, path: responsesURL}
		for _, first := range []string{"short", long} {
			request := `{"stream":true,"max_output_tokens":200,"instructions":"` + long + `","input":[{"role":"user","content":"` + first + `"},` + last + `]}`
			stream, _ := relayScripted(s, request, true, s.eventsBefore("skies"))
			if checkOutcome(t, s, last, stream, true) != resumes || !resumes && !strings.Contains(stream, string(resume.ReasonPrompt)) {
				t.Errorf("with %s last: %s", last, stream[strings.LastIndex(stream, "data:"):])
			}
		}
	}
}

// scriptedRig returns a gateway whose pods share a handler.
func scriptedRig(t *testing.T, s scripted, tune func(*options), pod http.HandlerFunc) *recordingRig {
	t.Helper()
	return newRecordingRig(t, s.engine, tune, startPod(t, pod), startPod(t, pod))
}

func (g *recordingRig) stream(path, members string, fields ...string) string {
	g.tb.Helper()
	_, text, err := g.post(path, scriptedRequest(path, members), append(fields, "Content-Type", "application/json")...)
	if err != nil {
		g.tb.Fatal(err)
	}
	return text
}

func TestToolCallsSettingAndHeader(t *testing.T) {
	forEachScripted(t, func(t *testing.T, s scripted) {
		for _, c := range []struct {
			setting bool
			header  string
			hold    bool
		}{{false, "", false}, {true, "", true}, {false, "Whole", true}, {true, "stream", false}} {
			g := scriptedRig(t, s, func(o *options) {
				o.Routes = map[core.ModelName]proxy.Route{llama: {WholeCalls: c.setting}}
			}, s.pod(s.eventsBefore("Central")))
			if checkOutcome(t, s, fmt.Sprint(c), g.stream(s.path, greedy, "Rhumb-Tool-Calls", c.header), c.hold) != c.hold {
				t.Errorf("%+v: wrong outcome", c)
			}
			if r := g.next(); c.hold && (r.Outcome != usage.Served || r.Resumes != 1 || r.Input != scriptedInput || r.Output != scriptedOutput) {
				t.Errorf("%+v: recorded %+v", c, r)
			}
		}
	})
	s := scripted{engine: engine.VLLM, path: chatURL}
	if text := scriptedRig(t, s, nil, s.pod(0)).stream(chatURL, "", "Rhumb-Tool-Calls", "all"); !strings.Contains(text, "must be whole or stream") {
		t.Errorf("a bad header gives %s", text)
	}
}

// A call that comes first is all that the pod has sent, so even a request that cannot be resumed is tried again.
func TestWithheldFirstCallIsRetried(t *testing.T) {
	for _, path := range []string{chatURL, messagesURL, responsesURL} {
		call := splitEvents(takes()[engine.LlamaCPP+" "+path][4].Stream)
		pod := eventsPod(t, new(atomic.Int32), func(n int32) ([]string, bool) {
			if n == 1 {
				return call[:8], true
			}
			return call, false
		})
		g := newRecordingRig(t, engine.LlamaCPP, nil, pod, pod)
		if text := g.stream(path, `"seed":1,`, "Rhumb-Tool-Calls", "whole"); text != strings.Join(call, "") {
			t.Errorf("%s: got\n%s", path, text)
		}
		if r := g.next(); r.Retries != 1 || r.Resumes != 0 || r.Output != 22 || r.Estimated {
			t.Errorf("%s: recorded %+v", path, r)
		}
	}
}

func TestColonInsideAnEventIsNoKeepAlive(t *testing.T) {
	const firstRead = 512
	start := `data: {"id":"`
	end := `","choices":[{"delta":{"role"`
	stream := start + strings.Repeat("x", firstRead-len(start)-len(end)) + end + `:"assistant"}}]}` + "\n\n"
	g := newVLLMRig(t, nil, func(w http.ResponseWriter, r *http.Request) {
		recording{http.StatusOK, "text/event-stream", stream}.serve(w, r)
	})
	if status, text := g.chat(chatURL, streamChat); status != http.StatusBadGateway {
		t.Errorf("the headers were sent before any output: %d %s", status, text)
	}
}

func TestWithheldCallIsBilledIfTheClientLeaves(t *testing.T) {
	call := splitEvents(takes()[engine.LlamaCPP+" "+messagesURL][4].Stream)
	g := newRecordingRig(t, engine.LlamaCPP, func(o *options) { o.Limits.KeepAlive = time.Hour }, startPod(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(w, strings.Join(call[:10], ""))
		for r.Context().Err() == nil { // the first comment that arrives alone brings the client its headers
			_ = http.NewResponseController(w).Flush()
			select {
			case <-time.After(time.Millisecond):
				_, _ = io.WriteString(w, ":\n\n")
			case <-r.Context().Done():
			}
		}
	}))
	res, err := g.client.Do(newRequest(t, http.MethodPost, g.url+messagesURL, strings.NewReader(scriptedRequest(messagesURL, "")), "Rhumb-Tool-Calls", "whole"))
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	g.want(usage.Abandoned, usage.Tokens{Input: 94, Cached: 93, Output: 8, Estimated: true})
}

func TestStreamIsRetriedUntilItsFirstToken(t *testing.T) {
	forEachScripted(t, func(t *testing.T, s scripted) {
		cut := slices.IndexFunc(splitEvents(s.whole()), func(event string) bool {
			e, _ := parseEvent(event)
			return e.thought != ""
		})
		g := scriptedRig(t, s, nil, s.pod(cut))
		if text := g.stream(s.path, `"seed":1,`); text != s.whole() {
			t.Errorf("got\n%s", text)
		}
		if r := g.next(); r.Retries != 1 || r.Resumes != 0 {
			t.Errorf("recorded %+v", r)
		}
	})
}

func TestStatefulResponseIsNeverRepeated(t *testing.T) {
	s := scripted{engine: engine.VLLM, path: responsesURL}
	for _, c := range []struct {
		members string
		cut     int
	}{
		{`"background":true,`, 1},
		{`"previous_response_id":"resp_1",`, 1},
		{`"conversation":"c",`, 2},
		{`"previous_response_id":"resp_1",`, s.eventsBefore("skies")},
		{`"store":true,`, s.eventsBefore("skies")},
	} {
		var requests atomic.Int32
		cutting := s.pod(c.cut)
		pod := func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			cutting(w, r)
		}
		_, text := newVLLMRig(t, nil, pod, pod).chat(s.path, scriptedRequest(s.path, greedy+c.members))
		if checkOutcome(t, s, c.members, text, false) || requests.Load() != 1 || len(splitEvents(text)) != c.cut+1 {
			t.Errorf("%s: %d requests, and the client got %d events", c.members, requests.Load(), len(splitEvents(text)))
		}
	}
}

func TestContinuationInAPeerRegion(t *testing.T) {
	forEachScripted(t, func(t *testing.T, s scripted) {
		var held atomic.Int32
		far := scriptedRig(t, s, func(o *options) { o.Region = "there" }, s.pod(0))
		door := startPod(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Rhumb-Tool-Calls") == "whole" {
				held.Add(1)
			}
			if r.Method != http.MethodPost { // the attempt to speak HTTP/2
				panic(http.ErrAbortHandler)
			}
			far.gateway.ServeHTTP(w, r)
		})
		var near *recordingRig
		cutting := s.pod(s.eventsBefore("Central"))
		ready := make(chan struct{})
		near = newRecordingRig(t, s.engine, func(o *options) {
			o.Spill = announcedSpiller{fakeSpiller: &fakeSpiller{urls: []string{"http://" + door}}}
			o.Routes = map[core.ModelName]proxy.Route{llama: {WholeCalls: true}}
		}, startPod(t, func(w http.ResponseWriter, r *http.Request) {
			<-ready
			near.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Closing})
			cutting(w, r)
		}))
		close(ready)
		if text := near.stream(s.path, greedy); !checkOutcome(t, s, "", text, true) {
			t.Errorf("not resumed: %s", text[strings.LastIndex(text, "data:"):])
		}
		if r := near.next(); r.SpilledTo == "" || r.Resumes != 1 || r.Input != scriptedInput || r.Output != scriptedOutput || r.Estimated || held.Load() == 0 {
			t.Errorf("recorded %+v, and the peer was asked for whole calls %d times", r, held.Load())
		}
	})
}

func TestDeadEngineInMessagesAndResponses(t *testing.T) {
	for _, api := range []string{"messages", "responses"} {
		death := recorded(t, "python-"+api+"-stream-engine-death")
		var requests atomic.Int32
		pod := func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			death.serve(w, r)
		}
		g := newVLLMRig(t, nil, pod, pod)
		g.dead.Store(true)
		_, text := g.chat("/v1/"+api, scriptedRequest("/v1/"+api, `"seed":1,`))
		events := splitEvents(text)
		if last, _ := parseEvent(events[len(events)-1]); last.Type != "error" || last.Error == nil || requests.Load() != 1 || strings.Contains(text, "_stop") {
			t.Errorf("%s: after %d requests, got\n%s", api, requests.Load(), text)
		}
	}
}

// vLLM ends an aborted response like a whole one, except that it has not generated the end token.
func TestAbortedResponseOfVLLM(t *testing.T) {
	aborted := recorded(t, "python-responses-stream-aborted-by-sleep") // it has three deltas
	for _, c := range []struct {
		tokens, members string
		interrupted     bool
	}{{"3", "", true}, {"4", "", false}, {"3", `"stop":"brown",`, false}} {
		pod := aborted
		pod.body = strings.Replace(pod.body, `"output_tokens":16`, `"output_tokens":`+c.tokens, 1)
		_, text := newVLLMRig(t, nil, pod.serve).chat(responsesURL, scriptedRequest(responsesURL, `"seed":1,`+c.members))
		if got, err := assemble(text); err != nil || got.Interrupted != c.interrupted {
			t.Errorf("%+v: got %+v, %v", c, got, err)
		}
	}
	// Its other sign is a call that ends inside a string.
	s := scripted{engine: engine.VLLM, path: responsesURL}
	for end, interrupted := range map[string]bool{``: true, ` \\\"`: true, ` five\"`: false} {
		body := strings.ReplaceAll(s.whole(), ` five\"}`, end)
		pod := recording{http.StatusOK, "text/event-stream", body}
		_, text := newVLLMRig(t, nil, pod.serve).chat(responsesURL, scriptedRequest(responsesURL, ""))
		if got, err := assemble(text); err != nil || got.Interrupted != interrupted {
			t.Errorf("with the end %s: got %+v, %v", end, got, err)
		}
	}
}
