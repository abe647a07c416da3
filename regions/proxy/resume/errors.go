package resume

import "strings"

// RefusalError is a stream that can't be resumed.
type RefusalError struct {
	Reason Reason
	// Detail is the name of a parameter, or empty. It is the client's word.
	Detail string
}

// Error names the reason.
func (e *RefusalError) Error() string {
	if e.Detail == "" {
		return "not resumable: " + string(e.Reason)
	}
	return "not resumable: " + string(e.Reason) + " (" + e.Detail + ")"
}

// PodError is an error that a pod told in its stream.
type PodError struct {
	Text string
	// Retryable tells that it is of the pod rather than of the request: another
	// pod may well do it.
	Retryable bool
}

// Error is the pod's text.
func (e *PodError) Error() string { return e.Text }

// Statuses of answers, RFC 9110 section 15.
const (
	statusOK          = 200
	statusInternal    = 500
	statusUnavailable = 503
)

// Status is what generate answers such an error with as its first response.
// An event does not tell Triton's error code; all that is the request's own fault
// is met before a stream begins.
func (e *PodError) Status() int {
	if e.Retryable {
		return statusUnavailable
	}
	return statusInternal
}

// passing are parts of texts that pods have for what is of the pod: of Triton's
// core while it stops or unloads a model and when a queue is full or too slow, and
// of backends whose engine or process has died.
var passing = []string{
	"shutting down",
	"Server exiting",
	"Server not ready",
	"is not at ready state",
	"has no available versions",
	"Exceeds maximum queue size",
	"Request timeout expired",
	"unavailable",
	"Stub process",
	"EngineCore encountered an issue",
	"EngineDeadError",
	"Background loop",
}

// podError is the error that an event tells, nil if none: a text in Triton's
// events, an object with a message in OpenAI's.
func podError(o object) *PodError {
	raw := o.value("error")
	if raw == nil || string(raw) == "null" {
		return nil
	}
	text, ok := asString(raw)
	if !ok {
		text = string(raw)
		if inner, isObject := parseObject(raw); isObject {
			if message, ok := asString(inner.value("message")); ok {
				text = message
			}
		}
	}
	return NewPodError(text)
}

// NewPodError is the error that a pod tells with a text.
func NewPodError(text string) *PodError {
	e := &PodError{Text: text}
	for _, part := range passing {
		e.Retryable = e.Retryable || strings.Contains(text, part)
	}
	return e
}

// errAborted is the end of a text that says itself that it is none.
var errAborted = &PodError{Text: "the pod aborted the request in the middle of its response", Retryable: true}

// gaveUp reports that a finish reason is none: vLLM ends the texts of requests so that its
// engine drops, such as when it shuts down.
func gaveUp(finish string) bool { return finish == "abort" || finish == "error" }

// Reason is why a stream can't be resumed, fit for a metric's label.
type Reason string

// The reasons in the request.
const (
	ReasonOff        Reason = "off"
	ReasonBody       Reason = "body"
	ReasonPrompt     Reason = "prompt"
	ReasonUnary      Reason = "unary"
	ReasonUnknown    Reason = "unknown"
	ReasonLimit      Reason = "limit"
	ReasonStops      Reason = "stops"
	ReasonChoices    Reason = "choices"
	ReasonBeams      Reason = "beams"
	ReasonScores     Reason = "scores"
	ReasonPenalties  Reason = "penalties"
	ReasonSeed       Reason = "seed"
	ReasonMinimum    Reason = "minimum"
	ReasonEcho       Reason = "echo"
	ReasonStructured Reason = "structured"
	ReasonBias       Reason = "bias"
	ReasonTools      Reason = "tools"
	ReasonInsertion  Reason = "insertion"
	ReasonMedia      Reason = "media"
	ReasonSequence   Reason = "sequence"
	ReasonTokens     Reason = "tokens"
)

// The reasons that turn up while a stream runs.
const (
	ReasonText      Reason = "text"
	ReasonEvent     Reason = "event"
	ReasonCharacter Reason = "character"
	ReasonCount     Reason = "count"
	ReasonReasoning Reason = "reasoning"
	ReasonSeam      Reason = "seam"
)

// Explain says a reason in a sentence; empty for what is none.
func (r Reason) Explain() string {
	for _, known := range reasons {
		if known.reason == r {
			return known.why
		}
	}
	return ""
}

// Reasons are all reasons.
func Reasons() []Reason {
	var list []Reason
	for _, r := range reasons {
		list = append(list, r.reason)
	}
	return list
}

var reasons = []struct {
	reason Reason
	why    string
}{
	{ReasonOff, "Resuming is switched off, or the engine is not known to continue this kind of request."},
	{ReasonBody, "The body is not a JSON object in UTF-8 with each key once and at most 64 of them, or a parameter is a list or an object where a plain value is expected."},
	{ReasonPrompt, "The prompt is missing or not a plain string, or the messages end with an assistant message."},
	{ReasonUnary, "The request is not streamed (`stream` is not true)."},
	{ReasonUnknown, "The request has an unknown parameter, which may affect the continuation."},
	{ReasonLimit, "The token limit is not a positive integer, or is missing where the engine applies a default."},
	{ReasonStops, "The stop strings are empty, more than 64, longer than 1,024 bytes, or not a string or list of strings; or they are kept in the text on request."},
	{ReasonChoices, "Several choices are interleaved, and each is interrupted at a different point."},
	{ReasonBeams, "Beam search scores whole texts, and the scores are lost with the pod."},
	{ReasonScores, "Log probabilities would change, because the second pod sees the first pod's output as prompt."},
	{ReasonPenalties, "Penalties count the tokens that were generated; the second pod would count them as prompt, or not at all."},
	{ReasonSeed, "A seed promises reproducible output, but the second pod would restart the random sequence."},
	{ReasonMinimum, "A minimum length counts generated tokens."},
	{ReasonEcho, "The response echoes the prompt."},
	{ReasonStructured, "A grammar would start again at its root in the middle of the text."},
	{ReasonBias, "A biased or banned word may span the point of interruption."},
	{ReasonTools, "Tool calls are structured output."},
	{ReasonInsertion, "Text inserted before a suffix cannot be appended to the prompt."},
	{ReasonMedia, "The prompt contains more than text."},
	{ReasonSequence, "The pod holds the state of a sequence of requests."},
	{ReasonTokens, "The request changes tokenization or truncation, which would also apply to the first pod's output."},
	{ReasonText, "The output is longer than the buffer for resumption."},
	{ReasonEvent, "The pod sent an unrecognized event."},
	{ReasonCount, "The engine did not report token counts, or only the finish reason or usage was lost."},
	{ReasonReasoning, "The output includes reasoning, which cannot be sent back as plain text."},
	{ReasonSeam, "The continuation does not fit the text that the client has."},
	{ReasonCharacter, "The output contains a replacement character (U+FFFD), so its original bytes cannot be sent to another pod."},
}
