package client

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/transport/spool"
)

// sizeError is [ErrTooLarge] with the limit in bytes.
type sizeError int64

func (e sizeError) Error() string {
	return fmt.Sprintf("the request body is too large: the limit is %d bytes, also after decompression, and is set by agent.limits.body", int64(e))
}

func (sizeError) Unwrap() error { return ErrTooLarge }

// Describe returns the HTTP status, the Rhumb-Reason and the message for an error
// in receiving or scanning a body. The status is 0 for any other error.
func Describe(err error) (status int, reason, message string) {
	var bad peek.BodyError
	var limit sizeError
	switch {
	case errors.Is(err, peek.ErrEncoding):
		return http.StatusUnsupportedMediaType, "bad-body", peek.ErrEncoding.Error()
	case errors.As(err, &bad):
		return http.StatusBadRequest, "bad-body", bad.Error()
	case errors.As(err, &limit):
		return http.StatusRequestEntityTooLarge, "body-too-large", limit.Error()
	case errors.Is(err, ErrStalled):
		return http.StatusRequestTimeout, "body-timeout", "the request body arrived too slowly: each KiB may take a minute"
	case errors.Is(err, ErrOverdue):
		return http.StatusGatewayTimeout, "total-timeout", "the request took too long"
	case errors.Is(err, spool.ErrFull):
		return http.StatusServiceUnavailable, "body-storage-full", "the gateway has no room for another large request body; retry later"
	case errors.Is(err, ErrBroken):
		return http.StatusBadRequest, "body-broken", "the request body could not be read"
	default:
		return 0, "", ""
	}
}
