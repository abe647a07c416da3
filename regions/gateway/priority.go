package gateway

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// Request headers that set the queue priority and the queue timeout.
const (
	classHeader   = "Rhumb-Priority"
	reserveHeader = "Rhumb-Reserve"
	waitHeader    = "Rhumb-Max-Wait"
)

// longestWait bounds Rhumb-Max-Wait. Anything longer is presumably a typo.
const longestWait = 24 * time.Hour

// parseOptions reads the request's priority, queue timeout and gRPC deadline, and the stream that it continues.
// The priority is capped at the API key's priority, or at normal if keys are
// not in use, since every client could otherwise claim the highest.
func (inbound *requestState) parseOptions(h http.Header) error {
	most := core.ClassNormal
	if inbound.key != nil {
		most = inbound.key.Class
	}
	inbound.class = most
	if inbound.isSpilledIn() {
		inbound.class = inbound.spilled.Class // validated by the source region
	} else if values, ok := h[classHeader]; ok {
		c, known := core.ParseClass(values[0])
		if !known || len(values) > 1 {
			return badHeader(classHeader, "high, normal or low")
		}
		inbound.class = min(c, most)
	}
	if values, ok := h[reserveHeader]; ok {
		if values[0] != "use" || len(values) > 1 {
			return badHeader(reserveHeader, "use")
		}
		inbound.usesReserve = most >= core.ClassNormal // such a client could take those slots anyway
	}
	if values, ok := h[resumeoffer.Header]; ok {
		inbound.continues = resumeoffer.Parse(values[0])
	}
	if values, ok := h[waitHeader]; ok {
		d, known := parseWait(values[0])
		if !known || len(values) > 1 {
			return badHeader(waitHeader, "seconds or a duration like 5s, of at most 24h")
		}
		inbound.maxWait = d
	}
	if values, ok := h[rpc.TimeoutHeader]; ok && inbound.route.frontend == core.GRPC {
		d, err := rpc.ParseTimeout(values[0])
		if err != nil {
			return badRequest(err.Error())
		}
		// Use at least 1 ns, because a inbound.timeout of zero means that there is no timeout.
		inbound.timeout = max(d, 1)
		if inbound.maxWait == 0 || inbound.maxWait > inbound.timeout {
			inbound.maxWait = inbound.timeout
		}
	}
	return nil
}

// flexWait ends the wait of a flex request before the ten minutes after which OpenAI's SDKs give up.
const flexWait = 9 * time.Minute

// applyServiceTier gives low priority to a request whose body, which has been read, asks for the flex tier.
func (inbound *requestState) applyServiceTier() {
	if inbound.state.flex && inbound.route.frontend == core.OpenAI {
		inbound.class = core.ClassLow
		inbound.maxWait = cmp.Or(inbound.maxWait, flexWait)
	}
}

// badHeader returns a 400 for an invalid header value.
func badHeader(name, want string) error {
	return &refusal{status: http.StatusBadRequest, text: name + ": want " + want, closeConn: true}
}

// parseWait parses a queue timeout such as "5", "0.5" or "5s". It maps zero to
// 1 ns, because 0 selects the default.
func parseWait(s string) (time.Duration, bool) {
	d, err := time.ParseDuration(s)
	if seconds, bad := strconv.ParseFloat(s, 64); bad == nil && seconds <= longestWait.Seconds() {
		d = time.Duration(seconds * float64(time.Second))
		err = nil
	}
	if err != nil || d < 0 || d > longestWait {
		return 0, false
	}
	return max(d, 1), true
}
