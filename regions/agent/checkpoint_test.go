package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// text returns the text of a stream's next events, up to a limit or the end.
func (x *stream) text(t *testing.T, events int) string {
	t.Helper()
	var all strings.Builder
	for n := 0; n != events && x.next(); n++ {
		var event struct {
			Text string `json:"text_output"`
		}
		if err := json.Unmarshal([]byte(strings.TrimPrefix(x.lines.Text(), "data: ")), &event); err != nil {
			t.Fatalf("%s: %v", x.lines.Text(), err)
		}
		all.WriteString(event.Text)
	}
	return all.String()
}

// startReplacement starts a pod with another checkpoint where one has crashed.
func startReplacement(t *testing.T, at *tritontest.Pod) *tritontest.Pod {
	t.Helper()
	o := tritontest.DefaultOptions()
	o.Addr, o.GRPCAddr, o.OpenAIAddr, o.MetricsAddr = at.Addr(), at.GRPCAddr(), at.OpenAIAddr(), ""
	model := tritontest.DefaultModel("llama")
	model.Checkpoint = "another"
	o.Models = append(o.Models, model)
	p := tritontest.New(o)
	t.Cleanup(p.Close)
	if err := p.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return p
}

// TestNoResumeOnDifferentCheckpoint checks that a stream never resumes on a pod
// that restarted with different weights.
func TestNoResumeOnDifferentCheckpoint(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.resumes(t)
	o.Limits.ResumeWait = testTimeout // allow time for a matching pod to return
	s := m.start(o, pods)
	// sees waits for a number of pods in rotation, with the original fingerprint
	// or, if other is set, a different one.
	var mark core.Fingerprint
	sees := func(taking int, what string, of func(core.Fingerprint) bool) {
		t.Helper()
		rhumbtest.Eventually(t, testTimeout, func() bool {
			model := s.pool.Models(time.Now(), nil)[0]
			if model.Pods.Taking() != taking || !of(model.Fingerprint) {
				return false
			}
			mark = model.Fingerprint
			return true
		}, what)
	}
	known := func(f core.Fingerprint) bool { return f != core.Fingerprint{} }
	sees(3, "it is known what all pods have", known)
	first := mark
	pods[1].Crash()
	pods[2].Crash()
	sees(1, "two pods are out", known)

	const tokens = 200
	s.slow(true) // 200 ms per token, so the stream outlasts the pod
	x, err := s.open("llama", "1", tokens)
	if err != nil {
		t.Fatal(err)
	}
	text := x.text(t, 3)
	pods[0].Crash()
	s.slow(false)
	sees(0, "no pod is left", func(core.Fingerprint) bool { return true })
	other := startReplacement(t, pods[1])
	sees(1, "a pod is back with something else", func(f core.Fingerprint) bool { return known(f) && f != first })
	if err := pods[2].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	text += x.text(t, -1)
	if _, err := x.readRemaining(); err != nil {
		t.Fatal(err)
	}
	if text != expectedText("llama", "hello there", tokens) {
		t.Errorf("resumed stream has different text: %q", text)
	}
	if n := x.res.Trailer.Get(proxy.ResumedHeader); n != "1" || x.res.StatusCode != http.StatusOK {
		t.Errorf("resumed %q times", n)
	}
	if n := other.Stats("llama").Started; n > 0 {
		t.Errorf("the pod with different weights got %d requests", n)
	}
}

// TestResumeInAnotherRegion crashes all of a region's pods in
// mid-response. The response resumes in another region if its weights match.
// Otherwise a stream ends promptly with an error event, and a non-streamed
// request restarts there.
func TestResumeInAnotherRegion(t *testing.T) {
	t.Parallel()
	const tokens = 100
	for name, c := range map[string]struct {
		sendRequests string
		same         bool
	}{
		"stream":             {"stream", true},
		"stream, no other":   {"stream", false},
		"one piece":          {"piece", true},
		"one piece, another": {"piece", false},
		"call":               {"call", true},
		"call, no other":     {"call", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMembers(t)
			o, pods := m.options("us-east", "llama")
			o.resumes(t)
			o.Limits.ResumeWait = 200 * time.Millisecond
			here := m.start(o, pods)
			if !c.same {
				m.checkpoint = "another"
			}
			o, others := m.options("eu-west", "llama")
			o.resumes(t)
			there := m.start(o, others)
			rhumbtest.Eventually(t, testTimeout, func() bool {
				us, eu := here.pool.Models(time.Now(), nil)[0], there.pool.Models(time.Now(), nil)[0]
				told := slices.ContainsFunc(here.gossip.Snapshot().Reports, func(r core.Report) bool {
					return r.Status.Region == "eu-west" && len(r.Status.Models) == 1 && r.Status.Models[0].Fingerprint == eu.Fingerprint
				})
				row, _ := here.spill.Row(time.Now(), "llama")
				return us.Fingerprint != core.Fingerprint{} && eu.Fingerprint != core.Fingerprint{} && told &&
					eu.Pods.Taking() == len(others) && (us.Fingerprint == eu.Fingerprint) == c.same && len(row.Targets) == 1
			}, "each region knows what the other has")
			here.slow(true)
			lose := func() {
				rhumbtest.Eventually(t, testTimeout, func() bool {
					writing := slices.ContainsFunc(pods, func(p *tritontest.Pod) bool { return inFlightOn(p) > 0 })
					return writing && here.pool.Models(time.Now(), nil)[0].TTFT > 0
				}, "the agent has a pod's first token")
				// The busy pod goes last. If the request moved to a pod that then crashed too, it would count as their killer.
				busy := slices.IndexFunc(pods, func(p *tritontest.Pod) bool { return inFlightOn(p) > 0 })
				for i := range pods {
					pods[(busy+1+i)%len(pods)].Crash()
				}
			}
			if c.sendRequests == "call" {
				x := here.openGRPCStream()
				if err := errors.Join(x.Send(streamRequest("llama", "1", "hello there", tokens)), x.CloseSend()); err != nil {
					t.Fatal(err)
				}
				first, err := x.Recv()
				if err != nil {
					t.Fatal(err)
				}
				lose()
				text, told, err := readToEnd(x)
				if text = textOf(first) + text; (text == expectedText("llama", "hello there", tokens)) != c.same || c.same && (told != "" || !errors.Is(err, io.EOF)) ||
					!c.same && !strings.Contains(fmt.Sprint(told, err), "stream_interrupted") {
					t.Errorf("got %q, %s %v", text, told, err)
				}
				return
			}
			if c.sendRequests == "piece" {
				go lose()
				res, text, err := here.do(http.MethodPost, here.url("/v2/models/llama/generate"), unaryPrompt("1", tokens))
				first := expectedText("llama", "hello there", tokens)
				var answer struct {
					Text string `json:"text_output"`
				}
				if err := errors.Join(err, json.Unmarshal([]byte(text), &answer)); err != nil || res.StatusCode != http.StatusOK {
					t.Fatalf("%v, %s: %s", err, res.Status, text)
				}
				got := strings.TrimPrefix(answer.Text, "hello there")
				if region := res.Header.Get(proxy.RegionHeader); region != map[bool]string{true: "us-east", false: "eu-west"}[c.same] {
					t.Errorf("served by region %q", region)
				}
				if (got == first) != c.same || len(strings.Fields(got)) != tokens || !c.same && got[:10] == first[:10] {
					t.Errorf("got %q after prefix %q", got, first)
				}
				return
			}
			x, err := here.open("llama", "1", tokens)
			if err != nil {
				t.Fatal(err)
			}
			defer x.res.Body.Close()
			text := x.text(t, 3)
			lose()
			text += x.text(t, -1)
			want := expectedText("llama", "hello there", tokens)
			switch {
			case c.same && (text != want || x.cut != nil || x.res.Trailer.Get(proxy.ResumedHeader) == ""):
				t.Errorf("got %q, %v, resumed %q times", text, x.cut, x.res.Trailer.Get(proxy.ResumedHeader))
			case !c.same && (x.cut == nil || !strings.HasPrefix(want, text)):
				t.Errorf("got %q without an interruption event", text)
			}
		})
	}
}
