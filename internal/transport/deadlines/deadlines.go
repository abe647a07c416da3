// Package deadlines sets the deadlines of requests cheaply, because they change twice per token.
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

// Of returns the Setter for w. Its methods fail if w supports no deadlines. [http.ResponseController] would search
// the wrappers of w on every call.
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
