package proxy

import (
	"cmp"
	"errors"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// readBody receives the whole request body, or wraps a gRPC stream without reading it.
func (x *exchange) readBody() (*client.Body, error) {
	if x.duplex() {
		return client.Stream(x.in, x.w.Control()), nil
	}
	l := x.limits
	until, _ := x.ctx.Deadline()
	body, err := client.Read(x.in, x.w.Control(), client.Limits{Size: l.Body, Buffer: l.Buffer, Stall: l.BodyStall, Until: until})
	switch {
	case !errors.Is(err, client.ErrOverdue):
		// Other errors are handled below. For ErrOverdue, the next two cases work out which
		// deadline passed, because net/http reports only a disconnect.
	case l.Total == 0, !x.req.Until.IsZero() && x.req.Until.Sub(x.begun) < l.Total:
		return body, errDeadline
	default:
		return body, errTotal
	}
	if err != nil {
		return body, err
	}
	x.prompt = cmp.Or(x.req.PromptBytes, int(body.Length()))
	if x.generates() && !isJSON(body) {
		// Triton would answer invalid JSON with 500, which looks like a pod failure.
		return body, errNotJSON
	}
	return body, nil
}

// isJSON reports whether body is valid JSON. It uses constant memory: the
// streaming scanner accepts only objects, so the body is scanned as the value
// in {"":BODY}.
func isJSON(body *client.Body) bool {
	o := peek.Object{Triton: true}
	_, _ = o.Write([]byte(`{"":`))
	_, _ = body.WriteTo(&o)
	_, err := o.Write([]byte(`}`)) // also returns any earlier error
	return err == nil && o.Enough()
}

// BodyLimits returns the limits for the body of a request that arrives now. The
// gateway uses them to receive the body before it calls Forward.
func (p *Proxy) BodyLimits() client.Limits {
	l := p.limits.Load()
	limits := client.Limits{Size: l.Body, Buffer: l.Buffer, Stall: l.BodyStall}
	if l.Total > 0 {
		limits.Until = time.Now().Add(l.Total)
	}
	return limits
}
