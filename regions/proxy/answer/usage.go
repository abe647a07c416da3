package answer

import (
	"bytes"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// UsageRequest says how to get token counts for an OpenAI stream whose client did not ask for them.
// The zero value leaves the request and the response unchanged.
type UsageRequest struct {
	// Option adds stream_options.include_usage to the request.
	Option bool
	// AllByDefault is for an engine that turns every stream option on as soon as a request has any.
	AllByDefault bool
	// AddsNull is for an engine that responds to the option by adding "usage": null to every chunk.
	AddsNull bool
	// DropsZeros is for an engine that puts counts of 0 in every chunk of a completion, but not if it has the option.
	DropsZeros bool
	// Peer is for a peer region, which is asked by a header instead.
	Peer bool
	// Shape describes the response, and says how to ask for running counts.
	Shape meter.Shape
}

// AskUsage applies r to the next attempt, and reports whether that attempt asks for counts that the
// client did not. Whatever this adds to the response is removed again.
func (e *Events) AskUsage(r UsageRequest) bool {
	lacks := e.opaque == nil && e.session.LacksUsage()
	e.asking = nil
	if lacks && r.Option {
		e.asking = e.session.AskUsage(e.body, r.AllByDefault)
	}
	e.hidesNull, e.addsZeros = e.asking != nil && r.AddsNull, e.asking != nil && r.DropsZeros
	e.session.HideUsage(e.asking != nil || lacks && r.Peer)
	if e.last.unfinished = 0; e.asking != nil && r.Shape.Running == meter.RunningUsage {
		e.last.unfinished = r.Shape.Choices()
	}
	if e.opaque != nil {
		r.Shape.Running = meter.NotRunning
	}
	if running := e.session.Expect(e.payload(), r.Shape); running != nil {
		e.asking = running
	}
	return e.asking != nil || r.Peer && e.opaque == nil && !e.Probing()
}

// AppendUsage adds a chunk with token counts for a peer region; see [resume.Session.AppendUsage].
func (e *Events) AppendUsage() { e.session.AppendUsage() }

// RelayRunningCounts keeps running counts for a peer region; see [resume.Session.RelayRunningCounts].
func (e *Events) RelayRunningCounts() { e.session.RelayRunningCounts() }

// payload returns the outline of the request for the current pod.
func (e *Events) payload() []byte {
	if e.asking != nil {
		return e.asking
	}
	return e.body
}

// appendEvent appends an event for the client to out.
func (e *Events) appendEvent(out, event []byte) []byte {
	from, to := 0, 0
	if e.hidesNull {
		from, to = nullUsage(event)
	}
	start := len(out)
	out = append(append(slices.Grow(out, len(event)), event[:from]...), event[to:]...)
	if e.addsZeros && isUncountedCompletion(out[start:]) {
		return slices.Insert(out, bytes.LastIndexByte(out, '}'), []byte(zeroUsage)...)
	}
	return out
}

// zeroUsage is the last member of each chunk in LiteLLM's completions, unless they ask for counts.
const zeroUsage = `,"usage":{"completion_tokens":0,"prompt_tokens":0,"total_tokens":0}`

// isUncountedCompletion reports whether an event is a whole chunk of a completion, and has no usage.
func isUncountedCompletion(event []byte) bool {
	return bytes.HasSuffix(event, []byte("}\n\n")) && bytes.Contains(event, []byte(`"object":"text_completion"`)) &&
		!bytes.Contains(event, []byte(`"usage":`))
}

// nullUsage locates the member "usage": null, with one adjacent comma, in an event. Both offsets are 0
// if there is none. Generated text cannot match, because its quotes are escaped.
func nullUsage(event []byte) (from, to int) {
	const key = `"usage":`
	at := bytes.LastIndex(event, []byte(key))
	if at < 0 {
		return 0, 0
	}
	before := bytes.TrimRight(event[:at], " ")
	after, isNull := bytes.CutPrefix(bytes.TrimLeft(event[at+len(key):], " "), []byte("null"))
	switch {
	case isNull && bytes.HasSuffix(before, []byte(",")):
		return len(before) - 1, len(event) - len(after)
	case isNull && bytes.HasSuffix(before, []byte("{")) && bytes.HasPrefix(after, []byte(",")):
		return at, len(event) - len(bytes.TrimLeft(after[1:], " "))
	default:
		return 0, 0
	}
}

// Usage returns the tokens of the response so far; see [resume.Session.Usage].
func (e *Events) Usage() usage.Tokens { return e.session.Usage() }

// OutputEvents implements [Answer].
func (e *Events) OutputEvents() int { return e.session.OutputEvents() }

// Usage returns the tokens of the response so far; see [resume.Session.Usage].
func (o *Object) Usage() usage.Tokens { return o.gather.Usage() }

// OutputEvents implements [Answer].
func (*Object) OutputEvents() int { return 0 }

// Usage returns the tokens of the response so far. Input is 0 if the pod has not reported it.
func (r *relay) Usage() usage.Tokens { return r.progress.meter.Tokens() }

// OutputEvents implements [Answer].
func (r *relay) OutputEvents() int { return r.progress.meter.Events() }

// meterEvent counts a complete event of the given type.
func (r *relay) meterEvent(kind string, data []byte) {
	m := &r.progress.meter
	switch {
	case strings.HasSuffix(kind, ".delta"), kind == "content_block_delta":
		m.Event(max(1, meter.TextSize(data)))
	case kind == "": // such as a chunk of a chat
		m.Event(meter.TextSize(data))
	}
	if bytes.Contains(data, []byte(`"usage"`)) || bytes.Contains(data, []byte(`"timings"`)) {
		m.Document(data)
	}
}

// Finished reports whether an inference has finished since the last call of TakeUsage, while the
// client may still send more. It takes no lock, so it can be called for every response message.
func (c *Calls) Finished() bool { return c.finished.Load() }

// TakeUsage returns the tokens of the inferences that have finished since the previous call. If all is
// set, it includes the unfinished ones, for a stream that is ending.
func (c *Calls) TakeUsage(all bool) usage.Tokens {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.takeUsageLocked(all)
}

func (c *Calls) takeUsageLocked(all bool) usage.Tokens {
	if all {
		for _, t := range c.requests {
			c.chargeLocked(t, t.sent && t.podError == nil)
		}
	}
	// Untracked responses cannot be told apart by request, so any input count in them is of no use.
	if output := c.untracked.Tokens().Output; output >= untrackedBatch || all && output > 0 {
		c.used = c.used.Plus(meter.WithInput(usage.Tokens{Output: output, Estimated: true}, c.untrackedBytes))
		c.untracked.Reset()
		c.untrackedBytes = 0
	}
	used := c.used
	c.used = usage.Tokens{}
	c.finished.Store(false)
	return used
}

// untrackedEnds counts the responses that end an untracked request.
type untrackedEnds struct {
	count  int
	failed bool // the latest response was an error, which a final marker may follow
}

func (e *untrackedEnds) hear(m *inferencepb.ModelStreamInferResponse) {
	r, failed := m.GetInferResponse(), m.GetErrorMessage() != ""
	if failed || r.GetParameters()["triton_final_response"].GetBoolParam() && (!e.failed || len(r.GetOutputs()) > 0) {
		e.count++
	}
	e.failed = failed
}

// untrackedBatch is the number of output tokens of untracked requests that are reported together.
const untrackedBatch = 256

// TakeProgress is like TakeUsage(false), but also says which of the stream's messages have finished.
func (c *Calls) TakeProgress() meter.Progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := meter.Progress{Tokens: c.takeUsageLocked(false), Received: c.received, Untracked: c.opaque, Ended: c.ends.count}
	c.ends.count = 0
	for _, t := range c.requests {
		if !t.charged {
			p.Running = append(p.Running, t.number)
		}
	}
	return p
}

// chargeLocked adds the tokens of a request to the stream's, unless that was done before. A request
// without any response counts only if the client abandoned it while the pod was working on it.
func (c *Calls) chargeLocked(t *streamRequest, abandoned bool) {
	c.finished.Store(c.clientErr == nil)
	if t.charged || t.target != nil || !t.responded && !abandoned {
		return
	}
	t.charged, c.used = true, c.used.Plus(t.text.Usage())
}

// Usage implements [Answer].
func (*Calls) Usage() usage.Tokens { return usage.Tokens{} }

// OutputEvents implements [Answer].
func (*Calls) OutputEvents() int { return 0 }
