package fields

import (
	"encoding/json"
	"strings"
	"time"
)

// The fields that only Ollama's own API has.
var (
	Ollama     = Names{"options": Options, "template": Context, "context": Context}
	OllamaShow = Names{"name": Routing}
)

// OllamaLimit is the option that limits the output.
const OllamaLimit = "num_predict"

// ollamaOptions lists the members of "options". The controls say how to run the model: a new value makes Ollama load it
// again for everyone. num_ctx does too, but it passes, since Ollama would silently cut a prompt without it.
var ollamaOptions = Names{
	OllamaLimit: Limit,
	"num_gpu":   Control, "main_gpu": Control, "num_thread": Control, "num_batch": Control, "use_mmap": Control, "draft_num_predict": Control,
}

// IsOllamaControl reports whether name is an option that is withheld from Ollama.
func IsOllamaControl(name string) bool { return ollamaOptions[name] == Control }

const keepAlive = "keep_alive"

// isZeroDuration reports whether a value in the body is 0 seconds, as a number or as a string such as "0s".
func isZeroDuration(body Body, at span) bool {
	var value any
	if json.Unmarshal([]byte(shortValue(body, at)), &value) != nil {
		return false
	}
	if text, ok := value.(string); ok {
		d, err := time.ParseDuration(text)
		return err == nil && d == 0
	}
	return value == 0.0
}

// shortValue returns a value without the white space around it, or "" if it is long or cannot be read.
func shortValue(body Body, at span) string {
	var raw strings.Builder
	if at.end-at.start > maxScalar || body.WriteRange(&raw, at.start, at.end) != nil {
		return ""
	}
	return strings.TrimSpace(raw.String())
}

// hasPrompt reports whether the body has a prompt or messages that are not empty.
func (r *Request) hasPrompt(body Body) bool {
	for _, t := range r.texts {
		if t.kind != Prompt {
			continue
		}
		if value := shortValue(body, t.span); value != `""` && value != "[]" {
			return true
		}
	}
	return false
}
