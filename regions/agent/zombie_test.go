package agent

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// TestStreamLeavesARegionOfZombies stops the engines of all pods, which go on passing their health checks.
func TestStreamLeavesARegionOfZombies(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	const tokens = 20
	// A client calls begun after its first text, and returns the whole text.
	clients := map[string]func(s *site, begun func()) string{
		"OpenAI": func(s *site, begun func()) string {
			return s.complete("/v1/completions", `{"model":"llama","prompt":"hi","stream":true,"max_tokens":20}`, begun).text
		},
		"gRPC": func(s *site, begun func()) string {
			x := s.openGRPCStream()
			if err := x.Send(streamRequest("llama", "1", "hi", tokens)); err != nil {
				s.t.Fatal(err)
			}
			first, err := x.Recv()
			if err := errors.Join(err, x.CloseSend()); err != nil {
				s.t.Fatal(err)
			}
			begun()
			rest, told, err := readToEnd(x)
			if told != "" || !errors.Is(err, io.EOF) {
				s.t.Errorf("the stream ended with %q, %v", told, err)
			}
			return textOf(first) + rest
		},
	}
	for name, client := range clients {
		for _, state := range []tritontest.Zombie{tritontest.Failing, tritontest.Hanging} {
			t.Run(name+"/"+state.String(), func(t *testing.T) {
				inVirtualTime(t, func(m *members) {
					m.count = 5 // more than a stream may be resumed on
					here, _ := twoSlowRegions(m)
					began := time.Now()
					text := client(here, func() {
						for _, p := range here.pods {
							p.Zombie("llama", state)
						}
					})
					if took := time.Since(began); text != expectedText("llama", "hi", tokens) || took > 15*time.Second {
						m.t.Errorf("got %q after %v", text, took)
					}
				})
			})
		}
	}
}
