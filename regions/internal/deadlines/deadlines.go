// Package deadlines finds where the deadlines of a request are set. [http.ResponseController] searches
// the wrappers of a ResponseWriter on every call, which is too slow to do twice per token.
package deadlines

import (
	"net/http"
	"time"
)

// Setter sets the deadlines of a request.
type Setter interface {
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// Of returns the Setter for w. Its methods fail if w supports no deadlines.
func Of(w http.ResponseWriter) Setter {
	for {
		switch inner := w.(type) {
		case Setter:
			return inner
		case interface{ SetReadDeadline(time.Time) error }, interface{ SetWriteDeadline(time.Time) error }:
			return http.NewResponseController(w)
		case interface{ Unwrap() http.ResponseWriter }:
			w = inner.Unwrap()
		default:
			return http.NewResponseController(w)
		}
	}
}
