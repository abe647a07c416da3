package proxy

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/transport/grpcunary"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// A pod's gRPC status may quote the request, so a client controls its length. HTTP/2 cannot skip headers that
// are too long without closing the connection, which other clients' calls may be using.

// maxStatusMessage is the length in bytes of the longest status message that is relayed. gRPC's clients begin to
// reject metadata at 8 KiB.
const maxStatusMessage = 4 << 10

// shortenStatus cuts a long status message in a response's headers or trailers.
func shortenStatus(h http.Header) {
	message := h.Get(rpc.MessageHeader)
	if len(message) <= maxStatusMessage {
		return
	}
	// Cut neither a percent-encoded byte nor a character. Both are at most 12 bytes long.
	end := maxStatusMessage
	for end > maxStatusMessage-3*utf8.UTFMax && !startsCharacter(message, end) {
		end--
	}
	h.Set(rpc.MessageHeader, message[:end]+"...")
	h.Del("Grpc-Status-Details-Bin") // the details repeat the message
}

// startsCharacter reports whether a character of a percent-encoded message starts at i, which is at least 2.
func startsCharacter(message string, i int) bool {
	if strings.Contains(message[i-2:i], "%") {
		return false
	}
	return message[i] != '%' || i+1 == len(message) || !strings.ContainsRune("89ABab", rune(message[i+1]))
}

// maxResends is how many times a call is sent to the same pod again because a connection did not take it.
const maxResends = 3

// call sends a unary call whose body is in memory. A pod may retire a connection or lower its stream limit at any
// time. Neither is a failure, so a call that the pod refuses on a used connection is sent to the same pod again.
func (a *podAttempt) call(req *http.Request) (*http.Response, error) {
	for resends := 0; ; resends++ {
		a.wire.connection = noConn
		res, err := a.x.proxy.links.Calls().Do(a.ctx, req, attemptTrace{&a.attempt})
		if !errors.Is(err, grpcunary.ErrRefused) || a.wire.connection == newConn || resends == maxResends {
			return res, err
		}
		req.Body = a.reopenBody()
	}
}

// oversizedStatus returns the response that stands for one whose headers were too long to read.
func oversizedStatus(req *http.Request) *http.Response {
	h := rpc.Trailer(rpc.Unknown, "the pod ended the call without a readable status; its error may quote a very long field of the request")
	h.Set("Content-Type", "application/grpc")
	return &http.Response{StatusCode: http.StatusOK, Proto: "HTTP/2.0", ProtoMajor: 2, Header: h, Body: http.NoBody, Request: req}
}

// headErrors lists net/http's error messages for HTTP/2 response headers above its limit. Which one it returns
// depends on where the limit is passed. A server that respects the limit resets the stream instead.
var headErrors = [...]string{
	"connection error: PROTOCOL_ERROR", "connection error: COMPRESSION_ERROR", "response header list larger", "INTERNAL_ERROR; received from peer",
}

// headTooLong reports whether a round trip may have failed because the response's headers were too long.
func headTooLong(err error) bool {
	return err != nil && slices.ContainsFunc(headErrors[:], func(message string) bool { return strings.Contains(err.Error(), message) })
}

// statusMessage returns a status message, decoded if its encoding is valid.
func statusMessage(h http.Header) string {
	message := h.Get(rpc.MessageHeader)
	if decoded, err := url.PathUnescape(message); err == nil {
		return decoded
	}
	return message
}
