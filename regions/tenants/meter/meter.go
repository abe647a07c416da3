// Package meter counts the tokens of a request. It prefers the counts that the engine reports in its
// response, and estimates those that are missing.
package meter

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// bytesPerToken is the usual size of a token of English text. It is used for estimates.
const bytesPerToken = 4

// Meter counts the tokens of one response. The zero value is ready to use.
type Meter struct {
	tally // of the current choice
	// running is the latest value of the member runningIn, if it has not been read yet; see [Meter.Running].
	running   []byte
	runningIn Member

	index   int     // of the current choice
	choices []tally // nil while only the first choice has been seen
	shape   Shape
	scanner scanner

	cumulative bool // see Accumulate
	longest    int  // the size of the longest event since then
}

// tally holds the counts of one choice.
type tally struct {
	// events and text are the number of events with output, and the bytes of text, that have arrived
	// since the engine last reported its output tokens.
	events, text int64
	allEvents    int64
	counts       [fields]int64 // the latest value that the engine reported for each field, or 0
	hasCached    bool          // it has reported its cached tokens, if only as 0
}

// Member is a top-level member of an event that holds counts.
type Member string

// The members that hold counts.
const (
	UsageMember   Member = "usage"
	TimingsMember Member = "timings"
)

// Event records an event of a stream that carries size bytes of output. It ignores an event without
// output. Call it before passing on any count from the same event.
func (m *Meter) Event(size int) {
	if size > 0 {
		if m.cumulative {
			size, m.longest = max(1, size-m.longest), max(size, m.longest)
		}
		m.readRunning()
		m.events++
		m.allEvents++
		m.text += int64(size)
	}
}

// Events returns the number of events with output, over all choices.
func (m *Meter) Events() int {
	n := m.allEvents
	for i := range m.choices {
		if i != m.index {
			n += m.choices[i].allEvents
		}
	}
	return int(n)
}

// Accumulate tells the meter that a stream begins in which each event repeats all of the stream's text so far.
func (m *Meter) Accumulate() { m.cumulative, m.longest = true, 0 }

// Reset discards the counts so far. A stream may go on.
func (m *Meter) Reset() { *m = Meter{cumulative: m.cumulative, longest: m.longest} }

// Counts reads the object that is the value of a member.
func (m *Meter) Counts(in Member, object []byte) {
	m.readRunning()
	m.scanner = scanner{root: inTop.child([]byte(in))}
	m.Scan(object)
}

// Running is like [Meter.Event] followed by [Meter.Counts], for an event whose counts include all output so far.
// It is cheaper, because it reads only the last of consecutive objects.
func (m *Meter) Running(in Member, object []byte) {
	m.allEvents++
	m.running, m.runningIn = append(m.running[:0], object...), in
}

func (m *Meter) readRunning() {
	if object := m.running; len(object) > 0 {
		m.running = object[:0]
		m.Counts(m.runningIn, object)
	}
}

// Step records the counts in an event of Triton, where output is the number of tokens in that event
// alone. A zero means that the count is absent. Only the first input count is kept, because the
// prompt of a resumed request also contains earlier output.
func (m *Meter) Step(input, output int) {
	m.counts[fieldInput] = cmp.Or(m.counts[fieldInput], int64(input))
	if output != 0 {
		m.set(fieldOutput, m.counts[fieldOutput]+int64(output))
	}
}

// Tensors records a response of Triton's gRPC API.
func (m *Meter) Tensors(r *inferencepb.ModelInferResponse) {
	var input, output int
	for n, out := range r.GetOutputs() {
		var raw []byte
		if all := r.GetRawOutputContents(); n < len(all) {
			raw = all[n]
		}
		switch out.GetName() {
		case "text_output":
			size := len(raw) - 4 // a raw string starts with its length
			if list := out.GetContents().GetBytesContents(); len(list) > 0 {
				size = len(list[0])
			}
			m.Event(size)
		case "num_input_tokens":
			input = sumOf(raw, out.GetContents())
		case "num_output_tokens":
			output = sumOf(raw, out.GetContents())
		}
	}
	m.Step(input, output)
}

// sumOf returns the total of a UINT32 tensor, which has an element for each prompt or choice. It returns 0 if that is
// not a plausible count.
func sumOf(raw []byte, typed *inferencepb.InferTensorContents) int {
	var n uint64
	for _, element := range typed.GetUintContents() {
		n += uint64(element)
	}
	for ; len(raw) >= 4; raw = raw[4:] {
		n += uint64(binary.LittleEndian.Uint32(raw))
	}
	if n > maxCount {
		return 0
	}
	return int(n)
}

// report records a count in a document. A part of the prompt may be 0, and then replaces an earlier value. If all
// parts are, they are placeholders.
func (m *Meter) report(f field, n int64) {
	m.set(f, n)
	if !f.isOfPrompt() || n > maxCount {
		return
	}
	s := &m.scanner
	m.hasCached = m.hasCached || (f == fieldCached || f == fieldCacheRead || f == fieldReused) && s.scope() != inRequiredDetails
	s.zeros[f] = n == 0
	s.hasPrompt = s.hasPrompt || n > 0
	for part, isZero := range s.zeros {
		if isZero && s.hasPrompt {
			m.counts[part] = 0
		}
	}
}

// set records a count from the engine, unless it is 0 or implausible.
func (m *Meter) set(f field, n int64) {
	if n <= 0 || n > maxCount {
		return
	}
	m.counts[f] = n
	if f == fieldOutput || f == fieldPredicted {
		m.events, m.text = 0, 0
	}
}

// Reported returns only the counts that came from the engine, for the current choice.
func (m *Meter) Reported() usage.Tokens {
	m.readRunning()
	return m.reported()
}

func (y *tally) reported() usage.Tokens {
	c := &y.counts
	// Anthropic's input_tokens leaves out the tokens that were read from or written to the cache.
	t := usage.Tokens{Input: c[fieldInput] + c[fieldCacheRead] + c[fieldCacheWrite], Output: c[fieldOutput]}
	if c[fieldPrompt] >= t.Input { // LiteLLM adds Anthropic's fields to OpenAI's
		t.Input = c[fieldPrompt]
	} else if c[fieldInput] == 0 {
		t.Input += c[fieldPrompt]
	}
	t.Output = cmp.Or(t.Output, c[fieldPredicted])
	switch {
	case t.Input > 0: // Gemini and xAI charge for thinking, but count it only in the total
		t.Output = max(t.Output, c[fieldTotal]-t.Input)
	case c[fieldTotal] > t.Output: // rerankers report only a total
		t.Input = c[fieldTotal] - t.Output
	default:
		t.Input = c[fieldEvaluated] + c[fieldReused]
	}
	t.Cached = min(t.Input, max(c[fieldCached], c[fieldCacheRead], c[fieldReused]))
	t.NoneCached = y.hasCached && t.Cached == 0
	return t
}

// Tokens returns the engine's counts, plus an estimate for any output that they do not cover. Input
// is 0 if the engine did not report it; see [WithInput].
func (m *Meter) Tokens() usage.Tokens {
	m.readRunning()
	if m.choices != nil {
		return m.sumChoices()
	}
	t := m.tokens()
	if body := &m.scanner.choices; body.count > 1 && m.counts[fieldPredicted] == t.Output && t.Output > 0 {
		return body.extend(t, m.shape)
	}
	return t
}

// Most engines send an event for each token, but some send many tokens at once. Events are taken to be single
// tokens unless they have more than maxTokenBytes on average, after an allowance for a few long words.
const maxTokenBytes, longWordBytes = 8, 16

func (y *tally) tokens() usage.Tokens {
	t, more := y.reported(), y.events
	if more <= 1 || y.text > more*maxTokenBytes+longWordBytes {
		more = estimate(y.text)
	}
	t.Output, t.Estimated = t.Output+more, more > 0
	return t
}

// WithInput returns t with an input count estimated from the prompt's size, if t has none.
func WithInput(t usage.Tokens, promptBytes int) usage.Tokens {
	if t.Input == 0 && promptBytes > 0 {
		t.Input, t.Estimated = estimate(int64(promptBytes)), true
	}
	return t
}

// Estimate returns the usual number of tokens in size bytes of text.
func Estimate(size int) int64 { return estimate(int64(size)) }

func estimate(size int64) int64 { return (size + bytesPerToken - 1) / bytesPerToken }

// Clone returns a Meter that counts on from the same point.
func (m *Meter) Clone() Meter {
	own := *m
	own.running, own.choices = slices.Clone(m.running), slices.Clone(m.choices)
	return own
}
