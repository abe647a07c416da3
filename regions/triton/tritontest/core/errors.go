package core

import (
	"fmt"
	"net/http"
)

// Error is an answer other than success: Triton's error text and the HTTP status
// that its error code maps to.
//
// The codes are INTERNAL 500, NOT_FOUND 404, UNAVAILABLE 503, UNSUPPORTED 501,
// and INVALID_ARG and all others 400.
type Error struct {
	Status int
	Text   string
	Early  bool // met before the inference: never an event of a stream
	Late   bool // told by the backend, or about what it was given
}

func (e *Error) Error() string { return e.Text }

// Internal is an error of the code INTERNAL.
func Internal(format string, args ...any) *Error {
	return &Error{Status: http.StatusInternalServerError, Text: fmt.Sprintf(format, args...)}
}

// Invalid is an error of the code INVALID_ARG.
func Invalid(format string, args ...any) *Error {
	return &Error{Status: http.StatusBadRequest, Text: fmt.Sprintf(format, args...)}
}

// NotFound is an error of the code NOT_FOUND.
func NotFound(format string, args ...any) *Error {
	return &Error{Status: http.StatusNotFound, Text: fmt.Sprintf(format, args...)}
}

// Unavailable is an error of the code UNAVAILABLE.
func Unavailable(format string, args ...any) *Error {
	return &Error{Status: http.StatusServiceUnavailable, Text: fmt.Sprintf(format, args...)}
}

// Unsupported is an error of the code UNSUPPORTED.
func Unsupported(text string) *Error {
	return &Error{Status: http.StatusNotImplemented, Text: text}
}
