package gpu_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// TestPrefixes checks prefix caching through TTFT, on a pod that prefills one token per
// millisecond and holds 1,200.
func TestPrefixes(t *testing.T) {
	system, other := gpu.Prefix{Name: 1, Tokens: 325}, gpu.Prefix{Name: 2, Tokens: 400}
	said := gpu.Prefix{Name: 9, Tokens: 410}
	var c clock.Clock
	p := gpu.New(gpu.Kind{Prompt: 1000, Token: time.Millisecond, Room: 1200}, 4, &c)
	for i, step := range []struct {
		why            string
		prompt, answer int
		begins         []gpu.Prefix
		talk           uint64
		kill           bool
		want           int // ms
	}{
		{why: "nothing was read before", prompt: 350, answer: 10, begins: []gpu.Prefix{system}, want: 350},
		{why: "20 blocks of 16 are there", prompt: 350, answer: 10, begins: []gpu.Prefix{system}, want: 30},
		{why: "the last token is read again", prompt: 320, answer: 10, begins: []gpu.Prefix{system}, want: 1},
		{why: "another's", prompt: 450, answer: 1, begins: []gpu.Prefix{other}, want: 450},
		{why: "both fit", prompt: 350, answer: 10, begins: []gpu.Prefix{system}, want: 30},
		{why: "a conversation begins, and takes the room of the oldest", prompt: 400, answer: 10, begins: []gpu.Prefix{system}, talk: 9, want: 80},
		{why: "it goes on: prompt and answer are there", prompt: 450, answer: 10, begins: []gpu.Prefix{system, said}, want: 50},
		{why: "the other's is gone", prompt: 400, answer: 1, begins: []gpu.Prefix{other}, want: 400},
		{why: "one that needs all memory", prompt: 1190, answer: 10, want: 1190},
		{why: "leaves nothing", prompt: 350, answer: 10, begins: []gpu.Prefix{system}, want: 350},
		{why: "a new process has read nothing", prompt: 350, answer: 10, begins: []gpu.Prefix{system}, kill: true, want: 350},
	} {
		if step.kill {
			p.Kill()
		}
		began, first := c.Now(), time.Duration(-1)
		p.Add(&gpu.Sequence{
			Prompt: step.prompt, Answer: step.answer, Begins: slices.Clone(step.begins), Talk: step.talk,
			First: func() { first = c.Now() - began }, Done: func() {},
		})
		c.Run(began + time.Minute)
		if got := int(first.Round(time.Millisecond).Milliseconds()); got != step.want {
			t.Errorf("%d, %s: the first token after %d ms, want %d", i+1, step.why, got, step.want)
		}
	}
}
