package gateway

import (
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/rpc"
)

// Request headers that set the queue priority and the queue timeout.
const (
	classHeader = "Rhumb-Priority"
	waitHeader  = "Rhumb-Max-Wait"
)

// longestWait bounds Rhumb-Max-Wait. Anything longer is presumably a typo.
const longestWait = 24 * time.Hour

// ask reads the request's priority, queue timeout and gRPC deadline. Priority is capped at the
// key's, or at normal without keys, since every client could otherwise claim the highest.
func (v *visit) ask(h http.Header) error {
	most := regions.ClassNormal
	if v.key != nil {
		most = v.key.Class
	}
	v.class = most
	if v.guest.From != "" {
		v.class = v.guest.Class // validated by the source region
	} else if said, ok := h[classHeader]; ok {
		c, known := regions.ParseClass(said[0])
		if !known || len(said) > 1 {
			return badField(classHeader, "high, normal or low")
		}
		v.class = min(c, most)
	}
	if said, ok := h[waitHeader]; ok {
		d, known := parseWait(said[0])
		if !known || len(said) > 1 {
			return badField(waitHeader, "seconds or a duration like 5s, of at most 24h")
		}
		v.maxWait = d
	}
	if said, ok := h[rpc.TimeoutHeader]; ok && v.route.frontend == regions.GRPC {
		d, err := rpc.ParseTimeout(said[0])
		if err != nil {
			return badRequest(err.Error())
		}
		// Zero would mean no timeout.
		v.timeout = max(d, 1)
		if v.maxWait == 0 || v.maxWait > v.timeout {
			v.maxWait = v.timeout
		}
	}
	return nil
}

// badField returns a 400 for an invalid header value.
func badField(name, want string) error {
	return &refusal{status: http.StatusBadRequest, text: name + ": want " + want, hangUp: true}
}

// parseWait parses "5", "0.5" or "5s". It maps zero to 1 ns, because 0 selects the default.
func parseWait(s string) (time.Duration, bool) {
	d, err := time.ParseDuration(s)
	if seconds, bad := strconv.ParseFloat(s, 64); bad == nil && seconds <= longestWait.Seconds() {
		d, err = time.Duration(seconds*float64(time.Second)), nil
	}
	if err != nil || d < 0 || d > longestWait {
		return 0, false
	}
	return max(d, 1), true
}
