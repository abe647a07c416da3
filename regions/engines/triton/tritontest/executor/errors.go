package executor

import (
	"fmt"
	"net/http"
)

// Error is a Triton error message with the HTTP status that its error code maps to: 500 for
// INTERNAL, 404 for NOT_FOUND, 503 for UNAVAILABLE, 501 for UNSUPPORTED, and 400 for INVALID_ARG
// and all others.
type Error struct {
	Status int
	Text   string
	Early  bool // raised before inference, so never sent as a stream event
	Late   bool // raised by the backend or while passing inputs to it
}

func (e *Error) Error() string { return e.Text }

// Internal returns an error with code INTERNAL.
func Internal(format string, args ...any) *Error {
	return &Error{Status: http.StatusInternalServerError, Text: fmt.Sprintf(format, args...)}
}

// Invalid returns an error with code INVALID_ARG.
func Invalid(format string, args ...any) *Error {
	return &Error{Status: http.StatusBadRequest, Text: fmt.Sprintf(format, args...)}
}

// NotFound returns an error with code NOT_FOUND.
func NotFound(format string, args ...any) *Error {
	return &Error{Status: http.StatusNotFound, Text: fmt.Sprintf(format, args...)}
}

// Unavailable returns an error with code UNAVAILABLE.
func Unavailable(format string, args ...any) *Error {
	return &Error{Status: http.StatusServiceUnavailable, Text: fmt.Sprintf(format, args...)}
}

// Unsupported returns an error with code UNSUPPORTED.
func Unsupported(text string) *Error {
	return &Error{Status: http.StatusNotImplemented, Text: text}
}
