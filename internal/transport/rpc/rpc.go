// Package rpc implements the parts of gRPC over HTTP/2 that a proxy needs: recognizing calls,
// parsing timeouts and writing statuses. See PROTOCOL-HTTP2.md in grpc/grpc.
package rpc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/heads"
)

// Names of gRPC headers, in net/http's canonical form.
const (
	StatusHeader         = "Grpc-Status"
	MessageHeader        = "Grpc-Message"
	TimeoutHeader        = "Grpc-Timeout"
	EncodingHeader       = "Grpc-Encoding"
	AcceptEncodingHeader = "Grpc-Accept-Encoding"
)

// ContentType is the content type of generated responses.
const ContentType = "application/grpc"

// Code is a gRPC status code.
type Code uint8

// These are the status codes that the gateway uses, a subset of gRPC's 17.
const (
	OK                Code = 0
	Canceled          Code = 1
	Unknown           Code = 2
	InvalidArgument   Code = 3
	DeadlineExceeded  Code = 4
	NotFound          Code = 5
	PermissionDenied  Code = 7
	ResourceExhausted Code = 8
	Unimplemented     Code = 12
	Internal          Code = 13
	Unavailable       Code = 14
	Unauthenticated   Code = 16
)

var names = [...]string{
	"OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS", "PERMISSION_DENIED",
	"RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED",
}

// String returns the code's canonical name, or "other". It is safe as a metric label.
func (c Code) String() string {
	if int(c) < len(names) {
		return names[c]
	}
	return "other"
}

// FromHTTP maps an HTTP status to a gRPC code.
func FromHTTP(status int) Code {
	switch status {
	case http.StatusOK:
		return OK
	case http.StatusUnauthorized:
		return Unauthenticated
	case http.StatusForbidden:
		return PermissionDenied
	case http.StatusNotFound:
		return NotFound
	case http.StatusRequestTimeout, http.StatusGatewayTimeout:
		return DeadlineExceeded
	case http.StatusRequestEntityTooLarge, http.StatusTooManyRequests, http.StatusRequestHeaderFieldsTooLarge:
		return ResourceExhausted
	case http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return Unimplemented
	case http.StatusBadGateway, http.StatusServiceUnavailable:
		return Unavailable
	case 499: // client closed request
		return Canceled
	}
	switch {
	case status >= 400 && status < 500:
		return InvalidArgument
	case status >= 500:
		return Internal
	default:
		return Unknown
	}
}

// IsType reports whether a content type is gRPC. It excludes gRPC-Web, which has trailers in
// the body.
func IsType(contentType string) bool {
	rest, ok := strings.CutPrefix(strings.ToLower(contentType), ContentType)
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// IsCall reports whether r is a gRPC call.
func IsCall(r *http.Request) bool {
	return r.ProtoMajor == 2 && r.Method == http.MethodPost && IsType(heads.Get(r.Header, "Content-Type"))
}

// Refuse writes a trailers-only response. Nothing else may be written to w, before or after.
func Refuse(w http.ResponseWriter, code Code, message string) {
	h := w.Header()
	h.Del("Content-Length")
	h.Set("Content-Type", ContentType)
	h.Set(StatusHeader, strconv.Itoa(int(code)))
	if message != "" {
		h.Set(MessageHeader, escape(message))
	}
	w.WriteHeader(http.StatusOK)
}

// Reply writes one message and the status OK.
func Reply(w http.ResponseWriter, message []byte) {
	h := w.Header()
	h.Set("Content-Type", ContentType)
	h.Set("Trailer", StatusHeader)
	w.WriteHeader(http.StatusOK)
	frame := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message)))
	_, _ = w.Write(append(frame, message...)) // fails only if the client has disconnected
	h.Set(StatusHeader, "0")
}

// Trailer returns the trailers for a status.
func Trailer(code Code, message string) http.Header {
	return http.Header{StatusHeader: {strconv.Itoa(int(code))}, MessageHeader: {escape(message)}}
}

// Answered returns the gRPC status in h, as a header or an http.TrailerPrefix trailer, or false
// if there is none.
func Answered(h http.Header) (Code, bool) {
	value := heads.Get(h, StatusHeader)
	if value == "" {
		value = heads.Get(h, http.TrailerPrefix+StatusHeader)
	}
	if value == "" {
		return Unknown, false
	}
	n, err := strconv.ParseUint(value, 10, 8)
	if err != nil {
		return Code(len(names)), true
	}
	return Code(n), true
}

// escape percent-encodes a grpc-message value.
func escape(message string) string {
	var b strings.Builder
	for i := range len(message) {
		if c := message[i]; c >= ' ' && c <= '~' && c != '%' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}

var errTimeout = errors.New("grpc-timeout must be 1 to 8 digits and one of H, M, S, m, u, n")

var units = map[byte]time.Duration{
	'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
}

// ParseTimeout parses a grpc-timeout value. It saturates at the maximum Duration, about 292
// years.
func ParseTimeout(s string) (time.Duration, error) {
	if len(s) < 2 || len(s) > 9 {
		return 0, errTimeout
	}
	unit, ok := units[s[len(s)-1]]
	n, err := strconv.ParseUint(s[:len(s)-1], 10, 32)
	if !ok || err != nil {
		return 0, errTimeout
	}
	const longest = time.Duration(1<<63 - 1)
	if n > uint64(longest/unit) {
		return longest, nil
	}
	return time.Duration(n) * unit, nil
}

// FormatTimeout formats a grpc-timeout value, rounded down but never zero.
func FormatTimeout(d time.Duration) string {
	const most = 99_999_999
	for _, unit := range []byte("numSMH") {
		if n := d / units[unit]; n <= most {
			return strconv.FormatInt(int64(max(n, 1)), 10) + string(unit)
		}
	}
	return strconv.Itoa(most) + "H"
}
