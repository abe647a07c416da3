package gateway

import (
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// probeTimeout bounds the upload of a probe. Its sender gives up earlier.
const probeTimeout = localWriteTimeout

// serveProbe receives the probe with which another region tests its link to this one. It needs no key, and is recorded like a
// health check. To other clients its path looks unknown.
func (g *Gateway) serveProbe(inbound *requestState, r *http.Request) error {
	r.Header[spillHeader] = r.Header[proxy.ProbeHeader]
	if _, err := g.opts.VerifySpill(r, inbound.begun); err != nil {
		return unknownPath()
	}
	guard.ForPeer(r.Context())
	inbound.route.name = routeHealth
	if r.ContentLength < 0 || r.ContentLength > proxy.MaxProbeBytes {
		return &refusal{status: http.StatusRequestEntityTooLarge, text: "a probe must declare a size of at most 1 MiB", closeConn: true}
	}
	if r.ContentLength > 0 {
		_ = inbound.deadlines.SetReadDeadline(time.Now().Add(probeTimeout))
	}
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return badRequest("the probe is incomplete")
	}
	proxy.ConfirmProbe(inbound, r)
	return nil
}
