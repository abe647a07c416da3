package pool

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestSampleLeavesOutWhatIsNotSpeed(t *testing.T) {
	const ttft, took = time.Second, 3 * time.Second
	whole := workSample{prompt: 30_000, output: 101, took: took}
	afterFirstToken := workSample{output: 100, took: took - ttft}
	queued := func(l *Lease, _ *core.Outcome) { l.arrival.onlyOwn, l.arrival.ahead = false, 1 }
	loaded := func(l *Lease, _ *core.Outcome) { l.backend.pod.memory.changed = l.arrival.at }
	sentBefore := func(l *Lease, _ *core.Outcome) { l.prompt.unseen = 1200 }
	for _, c := range []struct {
		name          string
		change        func(*Lease, *core.Outcome)
		stream, other workSample
	}{
		{"alone", func(*Lease, *core.Outcome) {}, afterFirstToken, whole},
		{"without counts", func(_ *Lease, out *core.Outcome) { out.PromptTokens, out.OutputTokens, out.Answer = 0, 0, 404 }, afterFirstToken, whole},
		{"queued", queued, afterFirstToken, workSample{}},
		{"loaded", loaded, afterFirstToken, workSample{}},
		{"perhaps cached", sentBefore, afterFirstToken, workSample{}},
		{
			"reported as cached", func(l *Lease, out *core.Outcome) { sentBefore(l, out); out.CachedTokens = 20_000 },
			afterFirstToken, workSample{prompt: 10_000, output: 101, took: took},
		},
		{"loaded and withheld", func(l *Lease, out *core.Outcome) { loaded(l, out); out.Took = ttft + time.Millisecond }, workSample{}, workSample{}},
		{"resumed", func(_ *Lease, out *core.Outcome) { out.Resumed = true }, workSample{}, workSample{}},
		{"eight choices", func(l *Lease, out *core.Outcome) { l.demand.choices, out.OutputTokens = 8, 808 }, afterFirstToken, whole},
		{"choices that take turns", func(l *Lease, _ *core.Outcome) { l.backend.demands.overfull = l.arrival.at }, workSample{}, workSample{}},
		{"image", func(l *Lease, _ *core.Outcome) { l.demand.hasMedia = true }, afterFirstToken, workSample{}},
		{"hidden reasoning", func(_ *Lease, out *core.Outcome) { out.Events = 40 }, whole, whole},
		{"image and hidden reasoning", func(l *Lease, out *core.Outcome) { l.demand.hasMedia, out.Events = true, 40 }, workSample{}, workSample{}},
		{"slow reader", func(_ *Lease, out *core.Outcome) { out.Blocked = time.Second }, workSample{}, workSample{}},
	} {
		for first, want := range map[time.Duration]workSample{ttft: c.stream, 0: c.other} {
			l := &Lease{
				pool:    &Pool{},
				backend: &backend{pod: &pod{}, model: &model{}, requests: requests{ended: 1}},
				arrival: arrival{at: time.Unix(1, 0), onlyOwn: true},
				prompt:  prompt{size: requestSize{prompt: 120_000}, unseen: 120_000},
				demand:  demand{choices: 1},
				stream:  stream{ttft: core.MicrosOf(first)},
			}
			out := core.Outcome{Took: took, Prompt: 120_000, PromptTokens: 30_000, OutputTokens: 101, Answer: 25_000}
			c.change(l, &out)
			if got, ok := l.sampleWork(&out, out.Took); ok != (want != workSample{}) || ok && got != want {
				t.Errorf("%s, first token after %v: got %+v, %t, want %+v", c.name, first, got, ok, want)
			}
		}
	}
}
