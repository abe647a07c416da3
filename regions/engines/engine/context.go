package engine

import (
	"net/http"
	"regexp"
)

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
