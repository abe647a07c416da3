package proxy_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// TestTrailersOnlyErrorRetries checks that a trailers-only error is retried only if its text shows
// that the request did not start and the body is still available.
func TestTrailersOnlyErrorRetries(t *testing.T) {
	const full = "[request id: 1] Exceeds maximum queue size"
	const going = "GRPC server is shutting down and has stopped accepting new requests."
	for _, c := range []struct {
		name, code, words string
		profile, streams  bool
		calls             int32
		observed          string // expected observation for each pod tried
	}{
		{"infer, shutting down", "14", going, false, false, 2, "closed"},
		{"infer, queue full", "14", full, false, false, 1, ""}, // it may be an ensemble's second step
		{"text, queue full", "14", full, true, true, 3, ""},    // it queues until a pod takes it
		{"infer, other words", "14", "the backend is not well", false, false, 1, ""},
		{"infer, other code", "13", going, false, false, 1, ""},
		{"text, shutting down", "14", going, true, true, 2, "closed"},
		{"a stream that is not kept", "14", going, false, true, 1, "closed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var calls atomic.Int32
			refuse := func(w http.ResponseWriter, r *http.Request) {
				// With the request's first message, if more may come.
				if _, err := io.ReadFull(r.Body, make([]byte, 5)); err != nil {
					t.Error(err)
				}
				h := w.Header()
				h.Set("Content-Type", "application/grpc")
				if calls.Add(1) > 2 {
					h.Set("Grpc-Status", "3")
					return
				}
				h.Set("Grpc-Status", c.code)
				h.Set("Grpc-Message", c.words)
			}
			var tune func(*options)
			if c.profile {
				tune = withResume(t)
			}
			g := newRig(t, func(o *options) {
				wait := o.Admit.MaxWait
				if tune != nil {
					tune(o)
				}
				if c.calls < 3 {
					o.Admit.MaxWait = wait
				}
			}, startH2(t, refuse), startH2(t, refuse))
			client := g.grpcClient(t)
			var err error
			if c.streams {
				x, opened := client.ModelStreamInfer(t.Context())
				if err := errors.Join(opened, x.Send(generateRequest("1", "hi", 1))); err != nil {
					t.Fatal(err)
				}
				_, err = x.Recv()
			} else {
				_, err = client.ModelInfer(t.Context(), generateRequest("1", "hi", 1))
			}
			want := map[string]codes.Code{"13": codes.Internal, "14": codes.Unavailable}[c.code]
			if c.calls == 3 {
				want = codes.InvalidArgument
			}
			if status.Code(err) != want {
				t.Errorf("the client got %v, want %v", err, want)
			}
			if n := calls.Load(); n != c.calls {
				t.Errorf("%d pods were tried, want %d", n, c.calls)
			}
			saw := slices.DeleteFunc(g.observations(), func(s string) bool { return c.calls == 3 && strings.HasSuffix(s, ":served") })
			if c.observed == "" && len(saw) > 0 || c.observed != "" && len(saw) != int(c.calls) {
				t.Errorf("seen %v", saw)
			}
			for _, s := range saw {
				if !strings.HasSuffix(s, ":"+c.observed) {
					t.Errorf("seen %v, want %s", saw, c.observed)
				}
			}
			if c.calls == 1 {
				end := map[string]core.End{"13": core.EndFailed, "14": core.EndPodError}[c.code]
				if c.words == full {
					end = core.EndNotStarted
				}
				g.ended(end, 1)
			}
		})
	}
}

func TestClientsOwnWaitIsNotDoubled(t *testing.T) {
	for name, c := range map[string]struct {
		reason  string
		fields  []string
		regions int
	}{
		"default wait": {"queue-timeout", nil, 2},
		"own wait":     {"queue-timeout", []string{"Rhumb-Max-Wait", "5"}, 1},
		"no wait yet":  {"queue-full", []string{"Rhumb-Max-Wait", "5"}, 2},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			asked := 0
			client := newVirtualRig(t, 1, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost {
					asked++
				}
				gatewayError(http.StatusTooManyRequests, c.reason)(w, r)
			})
			w := httptest.NewRecorder()
			req := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: true}}
			in := newRequest(t, http.MethodPost, chatURL, strings.NewReader(streamChat), c.fields...)
			client.proxy.Relay(w, in, &req, &trial{failed: map[core.RegionID]time.Time{}})
			if w.Code != http.StatusTooManyRequests || asked != c.regions {
				t.Errorf("%s: got %d after asking %d regions, want %d", name, w.Code, asked, c.regions)
			}
		})
	}
}
