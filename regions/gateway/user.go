package gateway

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/billing/enduser"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
)

// seekUser sets the request's user if its key names users, or else has the scan of its body look for one.
func (inbound *requestState) seekUser(h http.Header) {
	if inbound.key == nil || inbound.key.UserFrom == "" {
		return
	}
	switch name, isHeader := enduser.Header(inbound.key.UserFrom); {
	case inbound.isSpilledIn():
		inbound.user = enduser.Name(inbound.spilled.User)
	case isHeader:
		if values := h.Values(name); len(values) > 0 {
			inbound.user = enduser.Name(values[len(values)-1]) // a proxy adds its value after any of the client's
		}
	default:
		inbound.fields.User = new(fields.User)
	}
}

// takeUserFromBody completes seekUser once the body has been scanned.
func (inbound *requestState) takeUserFromBody() {
	if found := inbound.fields.User; found != nil {
		inbound.user = enduser.Name(found.Name())
		inbound.fields.User = nil
	}
}
