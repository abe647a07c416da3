package proxy_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// longPrompt returns a request of 100,000 tokens.
func longPrompt(letter string) core.Query {
	var h prefix.Hasher
	n, _ := h.Write([]byte(strings.Repeat(letter, 400_000)))
	return core.Query{Request: core.Request{Model: llama, PromptBytes: n, Prefix: h.Blocks(), MaxWait: time.Minute}}
}

func TestLongPromptWaitsForRoomAndDelaysNoOther(t *testing.T) {
	g := newRig(t, nil, startPod(t, echo("a")))
	g.pool.SetFacts(time.Now(), "a", llama, core.Facts{CacheTokens: 150_000, Active: -1, Waiting: -1, At: time.Now()})
	running, _ := g.pool.Claim(time.Now(), longPrompt("a"))
	send := func(ctx context.Context, req core.Query) <-chan int {
		status := make(chan int, 1)
		go func() {
			w := httptest.NewRecorder()
			g.proxy.Forward(w, httptest.NewRequestWithContext(ctx, http.MethodPost, "/v2/models/llama/generate", strings.NewReader("{}")), &req)
			status <- w.Code
		}()
		return status
	}
	awaitHeld := func(want uint32) {
		rhumbtest.Eventually(t, time.Minute, func() bool { return g.pool.Models(time.Now(), nil)[0].HeldBack == want }, "requests are held back")
	}
	ctx, leave := context.WithCancel(t.Context())
	left := send(ctx, longPrompt("b"))
	patient := send(t.Context(), longPrompt("c"))
	awaitHeld(2)
	leave()
	<-left

	hurried := longPrompt("d")
	hurried.MaxWait = time.Millisecond
	if status := <-send(t.Context(), hurried); status == http.StatusOK {
		t.Error("a short timeout gets a request past the others")
	}
	if status := <-send(t.Context(), core.Query{Request: core.Request{Model: llama}}); status != http.StatusOK || g.local.Queue.WaitingFor(llama) > 0 {
		t.Errorf("a short request got status %d, behind %d others", status, g.local.Queue.WaitingFor(llama))
	}
	awaitHeld(1)
	running.Done(time.Now(), core.Outcome{End: core.EndServed})
	if status := <-patient; status != http.StatusOK {
		t.Errorf("the held request got status %d", status)
	}
}
