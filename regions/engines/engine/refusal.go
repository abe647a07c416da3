package engine

import (
	"regexp"
	"strings"
)

// Most engines refuse a request with a status; see [MeansFull]. TensorRT-LLM, and vLLM inside Triton, raise an exception
// instead, which reaches the client as an internal error or an invalid request.
const (
	refusalWords = `Maximum queue size of \d+ has been reached|` +
		`The engine is currently busy and cannot accept new requests|The engine has reached its prefill token backlog limit`
	// refusalWrappers is what an ensemble, a Python model and the engine put before an exception's text.
	refusalWrappers = `in ensemble '[^']*', |Error generating \w+: |\[TensorRT-LLM\]\[ERROR\] |` +
		`Traceback \(most recent call last\):\n(?: .*\n)*[\w.]+: `
)

var (
	refusal      = regexp.MustCompile(`^(?:` + refusalWrappers + `)*(?:` + refusalWords + `)`)
	errorMessage = regexp.MustCompile(`"(?:error|message|detail)":\s?"(.*)`)
)

// SaysFull reports whether an error message is an engine's refusal of a request for which its queue has no room. The
// words must come first, because other errors quote the request.
func SaysFull(message string) bool { return refusal.MatchString(message) }

// BodySaysFull is like [SaysFull] for the start of an error response. A stack trace can make the whole one long.
func BodySaysFull(start []byte) bool {
	found := errorMessage.FindSubmatch(start)
	return found != nil && SaysFull(strings.ReplaceAll(string(found[1]), `\n`, "\n"))
}
