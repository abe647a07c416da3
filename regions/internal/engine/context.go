package engine

import (
	"cmp"
	"encoding/json"
	"net/http"
	"regexp"
)

// Context returns the tokens that one request may have, or 0 if the entry does not say.
func (d Details) Context() int64 {
	var meta struct {
		Context int64 `json:"n_ctx"` // of one slot
	}
	if d.Meta != "" {
		_ = json.Unmarshal([]byte(d.Meta), &meta) // a field of an unexpected type stays empty
	}
	return max(0, cmp.Or(d.MaxModelLen, d.ContextWindow, meta.Context))
}

// MayMeanTooLong reports whether an engine could refuse a request that exceeds its context with this status.
func MayMeanTooLong(status int) bool {
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity, http.StatusInternalServerError:
		return true
	default:
		return false
	}
}

var tooLong = regexp.MustCompile(`(?i)context[ _](length|size|window)|max(imum)?[ _](model|allowed)[ _]len|too (long|large)|` +
	`max_tokens must be at least 1, got -`) // vLLM subtracts the prompt from its context

// SaysTooLong reports whether an error's text says that the prompt, or the limit on the output, exceeds the context.
func SaysTooLong(text []byte) bool { return tooLong.Match(text) }
