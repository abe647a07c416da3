package proxy

import (
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/retry"
)

// regionCause classifies a region's response to a client's proxy.
func (a *attempt) regionCause(res *http.Response) retry.Cause {
	switch h, reason := res.Header, res.Header.Get(ReasonHeader); {
	case h.Get(NotStartedHeader) != "", res.StatusCode == http.StatusMisdirectedRequest:
		return retry.NoRoom
	case reason == "queue-timeout" && a.x.in.Header[maxWaitHeader] != nil: // the client's own limit has passed
		return retry.Final
	case strings.HasPrefix(reason, "queue-"):
		return retry.Crowded
	case reason != "":
		return gatewayCause(h)
	case isAiling(res.StatusCode): // its pods fail, or its load balancer has found no gateway
		return retry.Ailing
	case res.StatusCode == http.StatusInternalServerError, a.hidesFailure(res):
		return retry.Erred
	default:
		return retry.Final
	}
}
