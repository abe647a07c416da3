package main

import (
	"io"
	"net/http"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// slowEcho responds with the request's body after two seconds.
type slowEcho struct{}

func (slowEcho) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(2 * time.Second):
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(r.Body)}, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func TestReplay(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		usage := []byte(`data: {"usage":{"prompt_tokens":8,"prompt_tokens_details":{"cached_tokens":6}}}`)
		p := plan{Lanes: [][]string{{"http://router.test"}}, Length: 10, Drain: 1, Calls: []call{
			{At: 1, Body: usage},
			{After: new(0), Pause: 3, Body: []byte("data: [DONE]")},
			{After: new(1), Pause: 5, Body: usage}, // due after the end
			{After: new(2), Pause: 1, Body: usage}, // follows a call that was not sent
			{At: 10, Body: usage},
		}}
		want := []result{
			{Due: 1, TTFT: 2, Duration: 2, PromptTokens: 8, CachedTokens: 6},
			{Due: 6, TTFT: 2, Duration: 2, Error: "the stream has no usage"},
			{Due: 10, TTFT: 1, Duration: 1, Unfinished: true},
		}
		got := p.replay(t.Context(), &http.Client{Transport: slowEcho{}})[0]
		if len(got) != len(want) {
			t.Fatalf("%d calls were sent, want %d", len(got), len(want))
		}
		for i := range want {
			if *got[i] != want[i] {
				t.Errorf("result %d is %+v, want %+v", i, *got[i], want[i])
			}
		}
	})
}
