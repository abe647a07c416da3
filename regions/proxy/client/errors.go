package client

import (
	"errors"
	"net/http"

	"github.com/rhumb-lb/rhumb/regions/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/transport/spool"
)

// Describe returns the HTTP status, the Rhumb-Reason and the message for an error
// in receiving or scanning a body. The status is 0 for any other error.
func Describe(err error) (status int, reason, message string) {
	var bad peek.BodyError
	switch {
	case errors.Is(err, peek.ErrEncoding):
		return http.StatusUnsupportedMediaType, "bad-body", peek.ErrEncoding.Error()
	case errors.As(err, &bad):
		return http.StatusBadRequest, "bad-body", bad.Error()
	case errors.Is(err, ErrTooLarge):
		return http.StatusRequestEntityTooLarge, "body-too-large", "the request body is too large"
	case errors.Is(err, ErrStalled):
		return http.StatusRequestTimeout, "body-timeout", "the request body arrived too slowly"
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
