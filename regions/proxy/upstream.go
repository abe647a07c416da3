package proxy

import (
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"

	"github.com/rhumb-lb/rhumb/internal/retry"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/http1"
	"github.com/rhumb-lb/rhumb/regions/internal/outage"
	"github.com/rhumb-lb/rhumb/regions/internal/unary"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/rpc"
)

// request returns the request for the attempt's destination. It has no context; see transmit.
func (a *attempt) request() *http.Request {
	x, body := a.x, a.sent
	req := &http.Request{Method: x.in.Method, Host: a.host}
	req.URL = &url.URL{Scheme: a.scheme, Host: a.host, Path: x.path, RawPath: x.in.URL.RawPath, RawQuery: cleanQuery(x.in.URL.RawQuery)}
	switch {
	case a.dest.Pod != nil:
		req.Header = x.outboundHeader()
		x.proxy.opts.Prepare(req)
		if prioritize := x.proxy.opts.Prioritize; prioritize != nil {
			prioritize(a.dest.PodID(), x.req.Class, req.Header)
		}
	case x.fleet != nil:
		req.Header = x.clientHeader()
		a.askForOffer(req.Header)
	default:
		req.Header = x.outboundHeader()
		req.Header.Set(SpillHeader, x.proxy.opts.Vouch(a.dest.Region.Region(), x.req))
		a.askForOffer(req.Header)
		if choice := x.toolCalls(); choice != "" { // the peer can then generate a cut call again by itself
			req.Header.Set(toolCallsHeader, choice)
		}
		a.askForTurn(req.Header)
		x.shareCopy(req.Header)
		a.askPeerForUsage(req.Header)
	}
	if x.policy.Wary() && (a.kind == retry.Peer || a.kind == retry.Region) {
		req.Header.Set(killsHeader, "1")
	}
	if !x.req.Until.IsZero() {
		req.Header.Set(rpc.TimeoutHeader, rpc.FormatTimeout(x.req.Until.Sub(a.begun)))
	}
	if a.dest.Pod != nil && x.proxy.opts.Load != nil && x.req.Replayable && x.req.Frontend == regions.HTTP && x.proxy.opts.ReportsLoad(a.dest.PodID(), x.req.Model) {
		req.Header.Set(loadFormatHeader, "text")
	}
	a.describeInfer(req.Header)
	if x.duplex() {
		req.Header.Set(rpc.AcceptEncodingHeader, "identity") // the proxy parses the messages
	}
	if x.stream != nil && x.stream.calls != nil {
		x.stream.calls.Hold(a.slots())
		x.stream.calls.DelegateCounts(a.dest.Pod == nil)
	}
	// A chunked body has been stored by now, and is sent with its length.
	req.Body, req.ContentLength = a.openBody(), body.Length()
	if !a.usesKeepAlive() && x.req.Replayable && body.Whole() {
		// Let net/http resend requests that an HTTP/2 peer refused. It also resends some that may
		// have started, so this is only for replayable requests.
		req.GetBody = func() (io.ReadCloser, error) { return a.reopenBody(), nil }
	}
	return req
}

// cleanQuery drops the parameters that Go does not parse, such as those with a semicolon or an invalid
// escape, because a pod might read them differently from the gateway.
func cleanQuery(query string) string {
	if query == "" {
		return query
	}
	if valid, err := url.ParseQuery(query); err != nil {
		return valid.Encode()
	}
	return query
}

// roundTrip sends the request once.
func (a *attempt) roundTrip(to link.Target, req *http.Request) (*http.Response, error) {
	a.awake.Unlock()
	defer a.awake.Lock()
	if a.detached {
		return a.roundTripDetached(to, req)
	}
	return a.transmit(to, req)
}

// transmit passes the request to the transport for its target.
func (a *attempt) transmit(to link.Target, req *http.Request) (*http.Response, error) {
	links, t := a.x.proxy.links, attemptTrace{a}
	if a.usesKeepAlive() {
		a.connection, a.conn = noConn, nil
		return links.Pods().Do(a.ctx, req, http1.Options{Fresh: to.Fresh, MaxIdle: a.maxIdle(), Trace: t})
	}
	if to.GRPC && !to.Region && !to.Fresh && to.Whole && !a.x.duplex() && unary.Fits(req) {
		return a.call(req)
	}
	if _, ok := req.Header["User-Agent"]; !ok {
		req.Header["User-Agent"] = nil // or net/http would send its own
	}
	transport := a.x.provider()
	if transport == nil {
		transport = links.To(to)
	}
	// net/http redials by itself when it is sure that nothing was sent.
	res, err := transport.RoundTrip(req.WithContext(httptrace.WithClientTrace(a.ctx, &httptrace.ClientTrace{
		GetConn:              func(string) { a.connection, a.conn = noConn, nil },
		GotConn:              func(info httptrace.GotConnInfo) { t.GotConn(info.Conn, info.Reused) },
		WroteRequest:         func(info httptrace.WroteRequestInfo) { t.WroteRequest(info.Err) },
		GotFirstResponseByte: t.GotFirstByte,
		Got1xxResponse: func(status int, h textproto.MIMEHeader) error {
			t.Got1xx(status, http.Header(h))
			return nil
		},
	})))
	if standIn := a.oversizedStatus(to, req, err); standIn != nil {
		return standIn, nil
	}
	return res, err
}

// attemptTrace records a transport's progress. It implements [http1.Trace]. All methods but GotConn may
// run on a goroutine of the transport.
type attemptTrace struct{ a *attempt }

func (t attemptTrace) GotConn(conn net.Conn, reused bool) {
	if t.a.connection = newConn; reused {
		t.a.connection = keptConn
	}
	if c, ok := conn.(*link.Conn); ok {
		t.a.conn, t.a.wrote = c, c.Wrote()
	}
	if t.a.kind == retry.Peer {
		t.a.peerLink.Store(outage.LinkOf(conn))
	}
}

func (t attemptTrace) WroteRequest(err error) { t.a.delivered.Store(err == nil) }

func (t attemptTrace) GotFirstByte() {
	t.a.first.CompareAndSwap(0, int64(t.a.x.proxy.opts.Now().Sub(t.a.begun))+1)
}

func (t attemptTrace) Got1xx(status int, h http.Header) { t.a.hear1xx(status, h) }

// payload is a request body: the client's, or one derived from it.
type payload = answer.Payload

// openBody opens the request body. Sending it restarts the stall watchdog.
func (a *attempt) openBody() io.ReadCloser {
	if a.x.duplex() {
		return a.load.requests(a.sent.Open(a.onInput))
	}
	return a.sent.Open(func() {
		if !a.answered() {
			a.watchdog.Again()
		}
	})
}

// reopenBody is openBody for a transport that sends the request again.
func (a *attempt) reopenBody() io.ReadCloser {
	a.awake.Lock()
	defer a.awake.Unlock()
	return a.openBody()
}

// onInput starts the timeout for the response to new input on a gRPC stream.
func (a *attempt) onInput() {
	if a.answered() {
		a.watchdog.Wait(a.x.limits.Token, errStalled)
	} else {
		a.watchdog.Wait(a.x.limits.FirstByte+a.turn.limit, errFirstByteTimeout)
	}
}
