package meter

import "github.com/rhumb-lb/rhumb/internal/billing/usage"

// maxChoices bounds the choices of a stream that are counted separately. Later ones share one count.
const maxChoices = 4096

// Shape describes the response that a request asks for.
type Shape struct {
	// The response has Samples choices for each of the request's Prompts. Zero means one.
	Prompts, Samples int
	// Running is how the pod is asked for counts in every event.
	Running Running
}

// Running is a way to get counts in every event of an OpenAI stream, so that they are known if the stream
// ends early.
type Running uint8

// The ways to get running counts.
const (
	NotRunning     Running = iota
	RunningUsage           // stream_options.continuous_usage_stats
	RunningTimings         // llama.cpp's timings_per_token
	RunningPeer            // a peer region uses whichever suits its engine
)

// Choices returns the total number of choices.
func (s Shape) Choices() int { return max(1, s.Prompts) * max(1, s.Samples) }

// Expect tells the meter the shape of the response.
func (m *Meter) Expect(s Shape) { m.shape = s }

// Choice attributes what follows to the choice with the given index. Engines count each choice of a stream
// separately.
func (m *Meter) Choice(index int) {
	if index = min(index, maxChoices-1); index == m.index {
		return
	}
	m.readRunning()
	if missing := max(index, m.index) + 1 - len(m.choices); missing > 0 {
		m.choices = append(m.choices, make([]tally, missing)...)
	}
	m.choices[m.index] = m.tally
	m.tally, m.index = m.choices[index], index
}

// Total reads a "usage" object that covers all choices, and replaces their separate counts.
func (m *Meter) Total(object []byte) {
	var total Meter
	if total.Counts(UsageMember, object); total.counts[fieldOutput] > 0 {
		m.choices, m.shape = nil, Shape{}
	}
	m.Counts(UsageMember, object)
}

// sumChoices adds up the choices of a stream. The samples of a prompt have consecutive indexes, and the prompt
// counts once. Input is 0 unless that of every prompt is known.
func (m *Meter) sumChoices() usage.Tokens {
	m.choices[m.index] = m.tally
	samples := max(1, m.shape.Samples)
	var sum usage.Tokens
	var reporters, prompts, reported, events int64
	counted := -1 // the latest prompt whose input was added
	for i := range m.choices {
		c := &m.choices[i]
		t := c.tokens()
		sum.Output += t.Output
		sum.Estimated = sum.Estimated || t.Estimated
		events += c.allEvents
		if output := c.reported().Output; output > 0 {
			reporters, reported = reporters+1, output
		}
		if t.Input > 0 && i/samples > counted && prompts < int64(max(1, m.shape.Prompts)) {
			sum.Input += t.Input
			sum.Cached += t.Cached
			prompts, counted = prompts+1, i/samples
		}
	}
	switch {
	case reporters == 1 && reported >= events && m.shape.Running != RunningUsage:
		// Some servers put the total into the last choice's final event.
		sum.Output, sum.Estimated = reported, false
	case prompts < int64(m.shape.Prompts):
		sum.Input, sum.Cached = 0, 0
	}
	return sum
}

// bodyChoices measures the choices of a response that is not streamed.
type bodyChoices struct {
	count     int64
	firstText int64 // bytes of text in the first choice
	// cut is the number of choices that reached the token limit, provided that the first one did, and cutText is
	// their text.
	cut, cutText int64
	start        int64 // bytes of text before the current choice
	atLimit      bool  // the current choice reached the token limit
}

// end records a choice, given the bytes of text in all choices so far.
func (b *bodyChoices) end(text int64) {
	if b.count == 0 {
		b.firstText = text - b.start
	}
	if b.atLimit && (b.count == 0 || b.cut > 0) {
		b.cut++
		b.cutText += text - b.start
	}
	b.count++
	b.start, b.atLimit = text, false
}

// extend turns the counts of the first choice, which are all that llama.cpp reports, into an estimate for all
// choices. Those that reached the token limit have equal counts, and others are taken to have as many
// tokens per byte as the first.
func (b *bodyChoices) extend(first usage.Tokens, shape Shape) usage.Tokens {
	rest := b.start - b.cutText
	t := first
	t.Output, t.Estimated = first.Output*b.cut, true
	if b.firstText > 0 {
		t.Output += int64(float64(rest)*float64(first.Output)/float64(b.firstText) + .5)
	} else {
		t.Output += estimate(rest)
	}
	t.Output = min(max(t.Output, first.Output), maxCount)
	if shape.Prompts > 1 {
		t.Input, t.Cached = 0, 0
	}
	return t
}
