// Package http1 is an HTTP/1.1 server and client for the gateway's request path. They cost a fraction
// of net/http's, because one goroutine does all the work of a request.
//
// Their parser accepts only the plain form of a message, which is what SDKs and engines send: a head
// (the first line and the header fields) that has arrived in one read, and a body of declared length or,
// in a response, chunks. Every other head, valid or not, is left to net/http. Fuzz tests check that
// net/http reads each accepted message in the same way.
package http1

import (
	"net/http"
	"net/textproto"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// cutLine cuts text after its first line. ok is false unless that line ends with CRLF.
func cutLine(text string) (line, rest string, ok bool) {
	end := strings.IndexByte(text, '\n')
	if end < 1 || text[end-1] != '\r' {
		return "", "", false
	}
	return text[:end-1], text[end+1:], true
}

// These stand for the length of a body without Content-Length.
const noLength, chunked = -1, -2

// parseFields adds the header fields in text to h. It returns the length of the body, and reports whether
// the fields are in the plain form.
func parseFields(text string, h http.Header) (length int64, ok bool) {
	length = noLength
	values := make([]string, strings.Count(text, "\n")) // one allocation for all fields
	for i := range values {
		var line string
		if line, text, ok = cutLine(text); !ok || line == "" {
			break
		}
		name, value, found := strings.Cut(line, ":")
		if name = canonicalName(name); !found || name == "" || !httpguts.ValidHeaderFieldValue(value) {
			return 0, false
		}
		values[i] = textproto.TrimString(value)
		switch name {
		case "Trailer", "Expect", "Upgrade", "Pragma":
			return 0, false
		case "Transfer-Encoding":
			if values[i] != "chunked" || length != noLength {
				return 0, false
			}
			length = chunked
			continue
		case "Content-Length":
			n, err := strconv.ParseUint(values[i], 10, 63)
			if err != nil || length != noLength {
				return 0, false
			}
			length = int64(n)
		}
		if earlier, repeated := h[name]; repeated {
			h[name] = append(earlier, values[i])
		} else {
			h[name] = values[i : i+1 : i+1]
		}
	}
	return length, ok
}

// canonicalName returns the canonical form of a field's name, or "" if the name is invalid.
func canonicalName(name string) string {
	switch name { // most fields have one of these names
	case "Host", "host":
		return "Host"
	case "Date", "date":
		return "Date"
	case "Accept", "accept":
		return "Accept"
	case "User-Agent", "user-agent":
		return "User-Agent"
	case "Content-Type", "content-type":
		return "Content-Type"
	case "Authorization", "authorization":
		return "Authorization"
	case "Content-Length", "content-length":
		return "Content-Length"
	}
	if !httpguts.ValidHeaderFieldName(name) {
		return ""
	}
	return textproto.CanonicalMIMEHeaderKey(name)
}

// parseRequest fills in r from a head, and reports whether the head is in the plain form. r.URL and
// r.Header must be allocated and empty.
func parseRequest(head string, r *http.Request) bool {
	line, fields, _ := cutLine(head)
	line, ok := strings.CutSuffix(line, " HTTP/1.1")
	method, target, _ := strings.Cut(line, " ")
	target = strings.Clone(target) // parts of it become metric labels, which must not retain the head
	if !ok || method != http.MethodPost && method != http.MethodGet || !parseTarget(target, r.URL) {
		return false
	}
	length, ok := parseFields(fields, r.Header)
	hosts := r.Header["Host"]
	if !ok || length == chunked || len(hosts) != 1 || !httpguts.ValidHostHeader(hosts[0]) {
		return false
	}
	delete(r.Header, "Host")
	r.Method, r.RequestURI, r.Host, r.ContentLength = method, target, hosts[0], max(0, length)
	r.Proto, r.ProtoMajor, r.ProtoMinor, r.Close = "HTTP/1.1", 1, 1, asksToClose(r.Header)
	return true
}

// parseTarget fills in u from a request target, and reports whether that is a valid path and query.
func parseTarget(target string, u *url.URL) bool {
	if !strings.HasPrefix(target, "/") || strings.Contains(target, " ") {
		return false
	}
	if isPlainPath(target) {
		u.Path = target
		return true
	}
	parsed, err := url.ParseRequestURI(target)
	if err == nil {
		*u = *parsed
	}
	return err == nil
}

// isPlainPath reports whether path has only characters that need no escaping.
func isPlainPath(path string) bool {
	for _, c := range []byte(path) {
		if (c|0x20 < 'a' || c|0x20 > 'z') && (c < '-' || c > '9') && c != '_' {
			return false
		}
	}
	return true
}

// parseResponse fills in res from a head, and reports whether the head is that of a 200 in the plain form.
func parseResponse(head string, res *http.Response) bool {
	fields, ok := strings.CutPrefix(head, "HTTP/1.1 200 OK\r\n")
	if !ok {
		return false
	}
	*res = http.Response{Status: "200 OK", StatusCode: http.StatusOK, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Header: http.Header{}}
	if res.ContentLength, ok = parseFields(fields, res.Header); !ok || res.ContentLength == noLength {
		return false
	}
	if res.ContentLength == chunked {
		res.ContentLength, res.TransferEncoding = -1, []string{"chunked"}
	}
	if res.Close = asksToClose(res.Header); res.Close {
		delete(res.Header, "Connection")
	}
	return true
}

func asksToClose(h http.Header) bool {
	return httpguts.HeaderValuesContainsToken(h["Connection"], "close")
}

// appendField appends a line for each value of a header field. Like net/http's server, it omits a
// field with an invalid name and replaces line breaks with spaces, so that no value can add a field.
func appendField(b []byte, name string, values ...string) []byte {
	if !httpguts.ValidHeaderFieldName(name) {
		return b
	}
	for _, v := range values {
		if strings.IndexByte(v, '\n') >= 0 || strings.IndexByte(v, '\r') >= 0 {
			v = lineBreaks.Replace(v)
		}
		b = append(append(append(append(b, name...), ": "...), v...), "\r\n"...)
	}
	return b
}

var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

func appendLength(b []byte, n int64) []byte {
	return append(strconv.AppendInt(append(b, "Content-Length: "...), n, 10), "\r\n"...)
}
