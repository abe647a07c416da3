package proxy

import (
	"encoding/json"
	"errors"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// readBody reads the client's body, or of one half of a conversation nothing yet.
func (x *exchange) readBody() (*client.Body, error) {
	if x.req.Streams && x.req.Frontend == regions.GRPC {
		return client.Stream(x.in, x.w.Control()), nil
	}
	l := x.limits
	until, _ := x.in.Context().Deadline()
	body, err := client.Read(x.in, x.w.Control(), client.Limits{Size: l.Body, Buffer: l.Buffer, Stall: l.BodyStall, Until: until})
	switch {
	case !errors.Is(err, client.ErrOverdue): // of which the server has made a departure
	case l.Total == 0, !x.req.Until.IsZero() && x.req.Until.Sub(x.begun) < l.Total:
		return body, errDeadline
	default:
		return body, errTotal
	}
	if err != nil || !body.Whole() {
		return body, err
	}
	x.prompt = len(body.Bytes())
	if x.generates() && !json.Valid(body.Bytes()) {
		// Triton answers with 500, like to what is wrong with itself.
		return body, errNotJSON
	}
	return body, nil
}
