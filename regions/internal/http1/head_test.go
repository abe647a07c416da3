package http1

import (
	"bufio"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"
)

const post = "POST /v1/chat HTTP/1.1\r\nHost: h\r\n"

func buffered(text string) *bufio.Reader {
	in := bufio.NewReaderSize(strings.NewReader(text), readSize)
	_, _ = in.Peek(1)
	return in
}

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
		if got := parseRequest(bufferedHead(buffered(text)), newRequest()); got != want {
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
		got, in := newRequest(), buffered(text)
		head := bufferedHead(in)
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
		again, err := http.ReadRequest(buffered(string(appendRequest(nil, got, false))))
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
	} {
		f.Add("HTTP/1.1 200 OK\r\n" + fields + "\r\n\r\n{}more")
	}
	f.Fuzz(func(t *testing.T, text string) {
		in := buffered(text)
		head := bufferedHead(in)
		got := parseResponse(head)
		if got == nil {
			return
		}
		want, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatalf("%q is accepted, but net/http rejects it: %v", text, err)
		}
		checkBody(t, text, head, got.ContentLength, want.Body, in)
		if want.Body = nil; !reflect.DeepEqual(got, want) {
			t.Fatalf("%q:\n got %#v\nwant %#v", text, got, want)
		}
	})
}

func TestFieldsCannotBeInjected(t *testing.T) {
	got := appendField(appendField(nil, "A", "b\r\nC: d", "e"), "F\r\nG", "h")
	if want := "A: b  C: d\r\nA: e\r\n"; string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
