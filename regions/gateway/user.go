package gateway

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/enduser"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/fields"
)

// seekUser sets the request's user if its key names users, or else has the scan of its body look for one.
func (v *requestState) seekUser(h http.Header) {
	if v.key == nil || v.key.UserFrom == "" {
		return
	}
	switch name, isHeader := enduser.Header(v.key.UserFrom); {
	case v.spilled.From != "":
		v.user = enduser.Name(v.spilled.User)
	case isHeader:
		if values := h.Values(name); len(values) > 0 {
			v.user = enduser.Name(values[len(values)-1]) // a proxy adds its value after any of the client's
		}
	default:
		v.fields.User = new(fields.User)
	}
}

// takeUserFromBody completes seekUser once the body has been scanned.
func (v *requestState) takeUserFromBody() {
	if found := v.fields.User; found != nil {
		v.user = enduser.Name(found.Name())
		v.fields.User = nil
	}
}
