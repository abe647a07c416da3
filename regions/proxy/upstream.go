package proxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// newRequest returns the request for the attempt's destination, without headers, body or context.
func (a *attempt) newRequest() (link.Target, *http.Request) {
	x := a.x
	scheme, host := a.place.Address(x.req.Frontend)
	both := new(struct { // one allocation
		out http.Request
		url url.URL
	})
	both.url = url.URL{Scheme: scheme, Host: host, Path: x.path, RawPath: x.in.URL.RawPath, RawQuery: cleanQuery(x.in.URL.RawQuery)}
	both.out.Method, both.out.Host, both.out.URL = x.in.Method, host, &both.url
	return link.Target{Scheme: scheme, Host: host, GRPC: x.req.Frontend == core.GRPC}, &both.out
}

// complete adds the body to a prepared request, and the headers that every destination gets.
func (a *attempt) complete(out *http.Request) {
	x := a.x
	if !x.req.Until.IsZero() {
		out.Header.Set(rpc.TimeoutHeader, rpc.FormatTimeout(x.req.Until.Sub(a.begun)))
	}
	a.describeInfer(out.Header)
	out.Body = a.openBody()
	out.ContentLength = a.sent.Length() // a chunked body has been stored by now
	if x.duplex() {
		out.Header.Set(rpc.AcceptEncodingHeader, "identity") // the proxy parses the messages
		// The transport does not notice cancellation while it is blocked reading from the client.
		context.AfterFunc(a.ctx, func() { _ = out.Body.Close() })
	}
}

// allowResend lets net/http resend a request that an HTTP/2 server has refused. It also resends some requests that may
// have started, so this is only for replayable ones.
func (a *attempt) allowResend(out *http.Request) {
	if a.x.req.Replayable && a.sent.Whole() {
		out.GetBody = func() (io.ReadCloser, error) { return a.reopenBody(), nil }
	}
}

// repeat returns a copy of a request to send again, because the transport may still be reading the original.
func (a *attempt) repeat(out *http.Request) *http.Request {
	again := *out
	again.Body = a.openBody()
	again.ContentLength = a.sent.Length()
	return &again
}

// forNetHTTP returns a request with the attempt's context, whose progress net/http reports to trace.
func (a *attempt) forNetHTTP(out *http.Request, trace http1.Trace) *http.Request {
	if _, ok := out.Header["User-Agent"]; !ok {
		out.Header["User-Agent"] = nil // or net/http would send its own
	}
	return out.WithContext(httptrace.WithClientTrace(a.ctx, &httptrace.ClientTrace{
		GetConn:              func(string) { a.wire.forgetConn() }, // net/http redials when it is sure that nothing was sent
		GotConn:              func(info httptrace.GotConnInfo) { trace.GotConn(info.Conn, info.Reused) },
		WroteRequest:         func(info httptrace.WroteRequestInfo) { trace.WroteRequest(info.Err) },
		GotFirstResponseByte: trace.GotFirstByte,
		Got1xxResponse: func(status int, h textproto.MIMEHeader) error {
			trace.Got1xx(status, http.Header(h))
			return nil
		},
	}))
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

// attemptTrace records a transport's progress. It implements [http1.Trace]. All methods but GotConn may
// run on a goroutine of the transport.
type attemptTrace struct{ a *attempt }

func (t attemptTrace) GotConn(conn net.Conn, reused bool) {
	t.a.wire.connection = newConn
	if reused {
		t.a.wire.connection = keptConn
	}
	if c, ok := conn.(*link.Conn); ok {
		t.a.wire.conn = c
		t.a.wire.wrote = c.Wrote()
	}
}

func (t attemptTrace) WroteRequest(err error) { t.a.wire.delivered.Store(err == nil) }

func (t attemptTrace) GotFirstByte() {
	t.a.first.CompareAndSwap(0, int64(t.a.x.proxy.opts.Now().Sub(t.a.begun))+1)
}

// Got1xx relays an informational response, except for those that only gateways may send.
func (t attemptTrace) Got1xx(status int, h http.Header) {
	if h[copyHeader] == nil && h[queueingHeader] == nil && h[receiptHeader] == nil {
		t.a.x.relay1xx(status, h)
	}
}

// openBody opens the request body. Sending it restarts the stall watchdog.
func (a *attempt) openBody() io.ReadCloser {
	if a.kind == retry.Peer {
		return countedBody{a.openWatchedBody(), a.traffic("sent")}
	}
	return a.openWatchedBody()
}

func (a *attempt) openWatchedBody() io.ReadCloser {
	if a.x.duplex() {
		return a.grpc.load.requests(a.sent.Open(a.onInput))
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
		a.watchdog.Wait(a.x.limits.FirstByte+a.remoteWait.limit, errFirstByteTimeout)
	}
}
