package resume

import (
	"bytes"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// RefusalError reports that a stream cannot be resumed.
type RefusalError struct {
	Reason Reason
	// Detail is the name of the offending parameter, if any. It is client input.
	Detail string
}

// Error returns the reason and, if known, the parameter that caused it.
func (e *RefusalError) Error() string {
	if e.Detail == "" && e.Reason == ReasonOff {
		return "not resumable: the engine is not known to continue this kind of request, or the model has no profile"
	}
	if e.Detail == "" {
		return "not resumable: " + string(e.Reason)
	}
	return "not resumable: " + string(e.Reason) + " (" + e.Detail + ")"
}

// PodError is an error that a pod reported within its stream.
type PodError struct {
	Text string
	// Retryable means that the text indicates a pod failure, so another pod may succeed.
	Retryable bool
	// Code is the HTTP status that the error stands for, or 0 if it names none.
	Code int
	// JSON is the object that contained the error, if it has a Code.
	JSON string
}

// ByServer reports whether the error's code puts the cause in the server rather than in the request.
func (e *PodError) ByServer() bool {
	return e.Code >= http.StatusInternalServerError || e.Code == http.StatusTooManyRequests
}

// Error leaves out the pod's message, which may quote the request and must stay out of logs.
func (*PodError) Error() string { return "the pod reported an error; see rhumb requests" }

// statusLast is the highest HTTP status code (RFC 9110 section 15).
const statusLast = 599

// Status returns the HTTP status with which a generate response reports the
// error. Events do not carry Triton's error code, but the error cannot be an
// invalid request: Triton rejects those before a stream begins.
func (e *PodError) Status() int {
	if e.Retryable {
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}

// retryableMessages lists substrings of errors that indicate a pod failure: Triton is stopping, unloading
// a model or rejecting from its queue, or the backend has died. They are needed because Triton's error events have
// no code, and those of older vLLM releases have code 400.
var retryableMessages = []string{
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
	resumeoffer.HandBack,
}

// podError returns the error in an event, or nil. Triton sends a string, and OpenAI an object
// with a message.
func podError(o object) *PodError {
	raw := o.value("error")
	if raw == nil || string(raw) == "null" {
		return nil
	}
	var e *PodError
	if text, ok := asString(raw); ok {
		e = NewPodError(text)
	} else {
		inner, _ := parseObject(raw)
		if text, ok = asString(inner.value("message")); !ok {
			text = string(raw)
		}
		e = classifyError(text, inner, statusOf(inner))
	}
	if engine.SaysFull(e.Text) {
		e.Code = http.StatusServiceUnavailable
	}
	if e.Code != 0 {
		e.JSON = string(o.text)
	}
	return e
}

// On /v1/responses, SGLang gives every failure one code: server_error, or 400 if the request is not streamed. Only these
// messages tell the errors that have the code 503 in a chat, and its aborts.
var (
	sglangRefusals = []string{"The request queue is full.", "The request is aborted by a higher priority request.", "Request waiting timeout reached."}
	sglangAborts   = []string{"Aborted", "Generation aborted", "Abort in waiting queue"}
)

// classifyError classifies an error object with the given message. status is the one that it names, or 0.
func classifyError(text string, detail object, status int) *PodError {
	e := NewPodError(text)
	e.Code = status
	switch {
	case e.ByServer():
	case slices.Contains(sglangRefusals, strings.TrimPrefix(text, "503: ")):
		e.Code, e.JSON = http.StatusServiceUnavailable, `{"error":`+string(detail.text)+`}`
	case slices.Contains(sglangAborts, text):
		e.Retryable = true
	}
	return e
}

// ParsePodError returns the error in an event's data or a response body, or nil.
func ParsePodError(data []byte) *PodError {
	o, _ := parseObject(data)
	return podError(o)
}

// statusOf returns the HTTP status that an error object names by its code or type, or 0.
func statusOf(detail object) int {
	code := bytes.Trim(detail.value("code"), `"`)
	if n, ok := asCount(code); ok && n >= http.StatusBadRequest && n <= statusLast {
		return n
	}
	if string(code) == "stream_interrupted" { // from the gateway of another region
		return http.StatusBadGateway
	}
	hasCode := len(code) > 0 && string(code) != "null"
	if !hasCode && string(detail.value("type")) == `"server_error"` { // as OpenAI sends it
		return http.StatusInternalServerError
	}
	switch string(detail.value("type")) { // Anthropic's API has no codes
	case `"rate_limit_error"`:
		return http.StatusTooManyRequests
	case `"overloaded_error"`:
		return engine.StatusOverloaded
	case `"api_error"`:
		return http.StatusInternalServerError
	default:
		return 0
	}
}

// NewPodError classifies a pod's error message.
func NewPodError(text string) *PodError {
	retryable := slices.ContainsFunc(retryableMessages, func(part string) bool { return strings.Contains(text, part) })
	return &PodError{Text: text, Retryable: retryable || engine.SaysFull(text)}
}

// ErrAborted is the error for a response that the engine has dropped, although it ended it in good order.
var ErrAborted = &PodError{Text: "the pod aborted the request in the middle of its response", Retryable: true}

// isAborted reports whether a finish reason means that vLLM dropped the request, for example at
// shutdown.
func isAborted(finish string) bool { return finish == "abort" || finish == "error" }

// abortedChoice matches a choice that the engine dropped. It cannot match inside a string, where quotes are escaped.
var abortedChoice = regexp.MustCompile(`^"finish_reason":\s?"(abort|error)"`)

// Aborted reports whether an OpenAI response or event has a choice that the engine dropped.
func Aborted(data []byte) bool {
	for key := []byte(`"finish_reason"`); ; data = data[len(key):] {
		at := bytes.Index(data, key)
		if at < 0 {
			return false
		}
		if data = data[at:]; abortedChoice.Match(data) {
			return true
		}
	}
}

// Reason is why a stream cannot be resumed. It is safe as a metric label.
type Reason string

// These reasons come from the request's parameters.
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
	ReasonState      Reason = "state"
)

// These reasons come from the pod's response.
const (
	ReasonText      Reason = "text"
	ReasonEvent     Reason = "event"
	ReasonCharacter Reason = "character"
	ReasonCount     Reason = "count"
	ReasonReasoning Reason = "reasoning"
	ReasonSeam      Reason = "seam"
)

// Explain describes the reason in a sentence. It returns "" for an unknown reason.
func (r Reason) Explain() string {
	for _, known := range reasons {
		if known.reason == r {
			return known.why
		}
	}
	return ""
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
	{ReasonTools, "The request demands a tool call, or the client has part of one."},
	{ReasonInsertion, "Text inserted before a suffix cannot be appended to the prompt."},
	{ReasonMedia, "The prompt contains more than text."},
	{ReasonSequence, "The pod holds the state of a sequence of requests."},
	{ReasonTokens, "The request changes tokenization or truncation, which would also apply to the first pod's output."},
	{ReasonState, "The request uses or stores a response on its pod."},
	{ReasonText, "The output is longer than the buffer for resumption."},
	{ReasonEvent, "The pod sent an unrecognized event."},
	{ReasonCount, "The engine reported no token counts, or the text is whole but its finish reason or usage was lost."},
	{ReasonReasoning, "The engine or its chat template cannot take the reasoning back."},
	{ReasonSeam, "The continuation does not fit the text that the client has."},
	{ReasonCharacter, "The output contains a replacement character (U+FFFD), so its original bytes cannot be sent to another pod."},
}
