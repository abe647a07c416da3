package proxy

import (
	"cmp"
	"net/http"
	"net/textproto"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
)

// connectionOptions lists the hop-by-hop names allowed in Connection (RFC 9110 section 7.6.1).
// Any other name would make a proxy drop that header, for example Authorization or
// X-Forwarded-For.
var connectionOptions = map[string]bool{
	"close": true, "keep-alive": true, "upgrade": true, "te": true,
	"trailer": true, "http2-settings": true, "proxy-connection": true,
}

// checkHeaders rejects Connection and Expect values that could mislead an intermediary.
func checkHeaders(h http.Header) error {
	for _, v := range h["Connection"] {
		for option := range strings.SplitSeq(v, ",") {
			option = strings.ToLower(textproto.TrimString(option))
			if option != "" && !connectionOptions[option] {
				return headerError(http.StatusBadRequest, "the Connection header may list only hop-by-hop headers")
			}
		}
	}
	// Go's server accepts any value that contains 100-continue, but pods cannot meet other
	// expectations (RFC 9110 section 10.1.1).
	if v, ok := h["Expect"]; ok && (len(v) != 1 || !strings.EqualFold(textproto.TrimString(v[0]), "100-continue")) {
		return headerError(http.StatusExpectationFailed, "only Expect: 100-continue is supported")
	}
	return checkToolCalls(h)
}

// isHopByHop reports whether a header applies only to one connection (RFC 9110 section 7.6.1).
func isHopByHop(name string) bool {
	switch name {
	case "Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Connection",
		"Te", "Trailer", "Transfer-Encoding", "Upgrade", "Http2-Settings":
		return true
	default:
		return false
	}
}

// outboundHeader returns the headers of the outbound request that do not depend on its destination, less the client's
// headers that withholds selects.
func (x *exchange) outboundHeader(withholds func(name string) bool) http.Header {
	in := x.in.Header
	call := x.req.Frontend == core.GRPC
	h := make(http.Header, len(in)+4)
	for name, values := range in {
		switch name {
		case "Content-Length", "Forwarded", "X-Forwarded-For":
		case "Expect": // the gateway's server has sent "100 Continue" itself
		case "Authorization", "X-Api-Key":
			if x.req.Key == "" {
				h[name] = values
			}
		case "Idempotency-Key", "X-Idempotency-Key":
			// These headers would let a client make net/http resend a POST. gRPC metadata must be
			// preserved, so it is kept in lower case, which net/http does not look up.
			if call {
				h[strings.ToLower(name)] = values
			}
		default:
			// Drop names with underscores too: many HTTP/1.1 servers read X_Forwarded_For as X-Forwarded-For.
			ambiguous := !call && strings.Contains(name, "_")
			if !isHopByHop(name) && !strings.HasPrefix(name, "Rhumb-") && !ambiguous && !withholds(name) {
				h[name] = values
			}
		}
	}
	values := make([]string, 0, 6) // one allocation for all
	set := func(name, value string) {
		values = append(values, value)
		h[name] = slices.Clip(values[len(values)-1:])
	}
	if httpguts.HeaderValuesContainsToken(in["Te"], "trailers") {
		set("Te", "trailers")
	}
	if !call && (x.req.Frontend == core.OpenAI || x.req.Streams || x.generates()) {
		set("Accept-Encoding", "identity") // the proxy reads events and errors
	}
	if x.account.ID != "" {
		set(usage.IDHeader, x.account.ID)
	}
	if x.req.Client.IsValid() {
		set("X-Forwarded-For", x.req.Client.Unmap().WithZone("").String())
	}
	proto := "http"
	if x.in.TLS != nil {
		proto = "https"
	}
	set("X-Forwarded-Proto", cmp.Or(heads.Get(in, "X-Forwarded-Proto"), proto))
	set("X-Forwarded-Host", cmp.Or(heads.Get(in, "X-Forwarded-Host"), x.in.Host))
	return h
}

// isForbiddenControl reports whether a header is an engine control that the client may not send.
func (x *exchange) isForbiddenControl(name string) bool {
	return engine.IsRouterControl(name) && !slices.Contains(x.req.Controls, strings.ToLower(name))
}

// editResponse removes hop-by-hop headers and the Rhumb-* headers of a pod, and adds the proxy's own.
func (x *exchange) editResponse(res *http.Response) {
	a := x.current
	s := x.stream
	if s != nil && s.head != nil {
		a = s.head // later attempts may have resumed the response
	}
	for _, list := range res.Header["Connection"] {
		for name := range strings.SplitSeq(list, ",") {
			res.Header.Del(textproto.TrimString(name))
		}
	}
	for name := range res.Header {
		if isHopByHop(name) {
			delete(res.Header, name)
		}
	}
	a.handler.editResponse(res)
	x.makeOffer(a, res.Header)
	if a.cause != retry.Final {
		x.reportKills(res.Header)
	}
	if s == nil && x.req.Frontend == core.OpenAI && isEventStream(res) && !ollama.Has(x.in.URL.Path) {
		x.adoptStream(res)
	}
	if s != nil && s.object != nil && s.resumed() > 0 {
		res.Header.Set(ResumedHeader, strconv.Itoa(s.resumed())) // a header rather than a trailer, since the response is already complete
	}
	if hasEvents(res.Header) || x.streamsLines() && isLineStream(res) {
		// Intermediate proxies must not buffer or compress events.
		res.Header.Set("X-Accel-Buffering", "no")
		if res.Header.Get("Cache-Control") == "" {
			res.Header.Set("Cache-Control", "no-transform")
		}
	}
}
