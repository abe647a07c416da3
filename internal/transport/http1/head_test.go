package http1

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

const post = "POST /v1/chat HTTP/1.1\r\nHost: h\r\n"

// readSize is the size of the largest head in the plain form.
const readSize = sock.BufferSize

// textConn is a connection that yields a text: a first part, and then at most step bytes at a time.
type textConn struct {
	net.Conn
	text       string
	next, step int
}

func (c *textConn) Read(p []byte) (int, error) {
	if c.text == "" {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), c.next)], c.text)
	c.text, c.next = c.text[n:], c.step
	return n, nil
}

func buffered(text string) *input {
	in := &input{conn: &textConn{text: text, next: readSize, step: readSize}}
	_ = in.fill()
	return in
}

func reader(text string) *bufio.Reader { return bufio.NewReader(strings.NewReader(text)) }

func newRequest() *http.Request { return &http.Request{URL: new(url.URL), Header: http.Header{}} }

// requests maps a request to whether it is in the plain form.
var requests = map[string]bool{
	post + "content-length: 2\r\nAccept:a\r\naccept: \tb \r\n\r\n{}":     true,
	"GET /a%20b?c=d HTTP/1.1\r\nHost: h:80\r\nConnection: close\r\n\r\n": true,
	post + "Content-Length: 2\r\n":                                       false,
	post + "Content-Length: 2\r\nContent-Length: 2\r\n\r\n{}":            false,
	post + "Content-Length: +2\r\n\r\n{}":                                false,
	post + "Content-Length : 2\r\n\r\n{}":                                false,
	post + "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n":                 false,
	post + "Expect: 100-continue\r\n\r\n":                                false,
	post + "Host: other\r\n\r\n":                                         false,
	post + "A: b\r\n c\r\n\r\n":                                          false,
	post + "A: b\nC: d\r\n\r\n":                                          false,
	post + "A: b\rC: d\r\n\r\n":                                          false,
	post + "\nA: b\r\n\r\n":                                              false,
	"\r\n" + post + "\r\n":                                               false,
	"GET / HTTP/1.1\r\n\r\n":                                             false,
	"GET / HTTP/1.0\r\nHost: h\r\n\r\n":                                  false,
	"HEAD / HTTP/1.1\r\nHost: h\r\n\r\n":                                 false,
	"GET http://h/ HTTP/1.1\r\nHost: h\r\n\r\n":                          false,
	"GET /a b HTTP/1.1\r\nHost: h\r\n\r\n":                               false,
	"GET /%zz HTTP/1.1\r\nHost: h\r\n\r\n":                               false,
	"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n":                                   false,
}

func TestPlainForm(t *testing.T) {
	for text, want := range requests {
		if got := parseRequest(buffered(text).head(), newRequest()); got != want {
			t.Errorf("%q: accepted is %v, want %v", text, got, want)
		}
	}
}

// checkBody compares a body, and the bytes that follow it, with what net/http reads.
func checkBody(t *testing.T, text, head string, length int64, body io.Reader, theirs *bufio.Reader) {
	t.Helper()
	ours := buffered(text[len(head):])
	got, err := io.ReadAll(&sizedBody{ours, length})
	want, wantErr := io.ReadAll(body)
	rest, _ := io.ReadAll(ours)
	wantRest, _ := io.ReadAll(theirs)
	if !reflect.DeepEqual([]any{got, err, rest}, []any{want, wantErr, wantRest}) {
		t.Fatalf("%q: body %q (%v) then %q; net/http reads %q (%v) then %q", text, got, err, rest, want, wantErr, wantRest)
	}
}

// FuzzRequest checks that net/http reads each accepted request in the same way.
func FuzzRequest(f *testing.F) {
	for text := range requests {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, in, head := newRequest(), reader(text), buffered(text).head()
		if !parseRequest(head, got) {
			return
		}
		want, err := http.ReadRequest(in)
		if err != nil {
			t.Fatalf("%q is accepted, but net/http rejects it: %v", text, err)
		}
		checkBody(t, text, head, got.ContentLength, want.Body, in)
		if want.Body = nil; !reflect.DeepEqual(got, want) {
			t.Fatalf("%q:\n got %#v\nwant %#v", text, got, want)
		}
		// What the transport sends must mean the same again.
		again, err := http.ReadRequest(reader(string(appendRequest(nil, got, false))))
		if err != nil || again.URL.Path != got.URL.Path || again.URL.RawQuery != got.URL.RawQuery || again.ContentLength != got.ContentLength {
			t.Fatalf("%q is sent as %q: %v", text, appendRequest(nil, got, false), err)
		}
	})
}

// FuzzResponse checks that net/http reads each accepted response in the same way.
func FuzzResponse(f *testing.F) {
	for _, fields := range []string{
		"Content-Length: 2\r\ncontent-type: a\r\nConnection: keep-alive", "Content-Length: 9", "Content-Length: 2\r\nConnection: Close",
		"Transfer-Encoding: chunked\r\nContent-Length: 2", "Content-Length: 2\r\nTrailer: A\r\nPragma: no-cache", "A: b",
		"Transfer-Encoding: chunked", "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
	} {
		f.Add("HTTP/1.1 200 OK\r\n" + fields + "\r\n\r\n{}more")
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, in, head := new(http.Response), reader(text), buffered(text).head()
		if !parseResponse(head, got) {
			return
		}
		want, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatalf("%q is accepted, but net/http rejects it: %v", text, err)
		}
		if got.ContentLength >= 0 {
			checkBody(t, text, head, got.ContentLength, want.Body, in)
		}
		if want.Body = nil; !reflect.DeepEqual(got, want) {
			t.Fatalf("%q:\n got %#v\nwant %#v", text, got, want)
		}
	})
}

// chunkedBodies maps a body to whether it is valid and complete.
var chunkedBodies = map[string]bool{
	"2\r\nhi\r\nA\r\n0123456789\r\n0\r\n\r\n":               true,
	"02 \r\n\r\n\r\n1;a=b\r\nc\r\n00\r\n\r\nmore":           true,
	"1\r\na\r\n0\r\nA: b\r\na: c\r\nD:\r\n\r\n":             true,
	"2\r\nhi\r\n0\r\n":                                      false,
	"2\r\nh":                                                false,
	"2\nhi\r\n0\r\n\r\n":                                    false,
	"1\r\nhi\r\n0\r\n\r\n":                                  false,
	"+2\r\nhi\r\n0\r\n\r\n":                                 false,
	"\r\n0\r\n\r\n":                                         false,
	"1;\ra\r\nb\r\n0\r\n\r\n":                               false,
	"0\r\nA b\r\n\r\n":                                      false,
	"0\r\nA: b\r\n\n":                                       false,
	"ffffffffffffffff\r\n":                                  false,
	"1;" + strings.Repeat("x", 5000) + "\r\na\r\n0\r\n\r\n": false,
	"0\r\n" + strings.Repeat("A: b\r\n", 1000) + "\r\n":     false,
}

// decodeChunks decodes a body that arrives step bytes at a time, with Read or with Follow.
func decodeChunks(text string, step int, follow bool) (data string, trailer http.Header, err error) {
	c := &Chunks{res: new(http.Response)}
	c.body.conn = &clientConn{in: input{conn: &textConn{text: text, next: step, step: step}}, abort: func() {}}
	c.body.stop = func() bool { return true }
	_ = c.body.conn.in.fill()
	var last []byte
	if !follow {
		last, err = io.ReadAll(c)
	} else if last, err = c.Follow(func(p []byte) bool { data += string(p); return true }); errors.Is(err, io.EOF) {
		err = nil
	}
	return data + string(last), c.res.Trailer, err
}

func TestChunkedBodies(t *testing.T) {
	for text, valid := range chunkedBodies {
		if _, _, err := decodeChunks(text, readSize, false); (err == nil) != valid {
			t.Errorf("%.50q: error %v, want valid to be %v", text, err, valid)
		}
	}
}

// FuzzChunks checks that the result does not depend on how a body is read, and that net/http reads each
// accepted body in the same way.
func FuzzChunks(f *testing.F) {
	for text := range chunkedBodies {
		f.Add(text, uint8(0))
		f.Add(text, uint8(6))
	}
	f.Fuzz(func(t *testing.T, text string, step uint8) {
		data, trailer, err := decodeChunks(text, readSize, false)
		for _, follow := range []bool{false, true} {
			if d, h, e := decodeChunks(text, 1+int(step), follow); !reflect.DeepEqual([]any{d, h, e}, []any{data, trailer, err}) {
				t.Fatalf("%q: %q %v %v in parts, but %q %v %v at once", text, d, h, e, data, trailer, err)
			}
		}
		if err != nil || len(text) > 16<<10 { // net/http rejects that much framing if there is little data
			return
		}
		res, _ := http.ReadResponse(reader("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"+text), nil)
		if want, err := io.ReadAll(res.Body); err != nil || data != string(want) || !reflect.DeepEqual(trailer, res.Trailer) {
			t.Fatalf("%q: got %q %v; net/http reads %q %v %v", text, data, trailer, want, res.Trailer, err)
		}
	})
}

func TestFieldsCannotBeInjected(t *testing.T) {
	got := appendField(appendField(nil, "A", "b\r\nC: d", "e"), "F\r\nG", "h")
	if want := "A: b  C: d\r\nA: e\r\n"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
