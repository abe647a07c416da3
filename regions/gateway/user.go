package gateway

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
)

// seekUser sets the request's user if its key names users, or else has the scan of its body look for one.
func (inbound *requestState) seekUser(h http.Header) {
	if inbound.key == nil || inbound.key.UserFrom == "" {
		return
	}
	switch name, isHeader := usage.UserHeader(inbound.key.UserFrom); {
	case inbound.isSpilledIn():
		inbound.user = usage.UserName(inbound.spilled.User)
	case isHeader:
		if values := h.Values(name); len(values) > 0 {
			inbound.user = usage.UserName(values[len(values)-1]) // a proxy adds its value after any of the client's
		}
	default:
		inbound.fields.User = new(fields.User)
	}
}

// takeUserFromBody completes seekUser once the body has been scanned.
func (inbound *requestState) takeUserFromBody() {
	if found := inbound.fields.User; found != nil {
		inbound.user = usage.UserName(found.Name())
		inbound.fields.User = nil
	}
}
