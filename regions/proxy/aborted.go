package proxy

import (
	"io"
	"net/http"
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// maxInspected is the size of the largest unstreamed response that is checked for an aborted generation.
const maxInspected = 256 << 10

// inspectedBody is a response body whose beginning has been read into a buffer. [exchange.sendInspected] sends that
// beginning from there.
type inspectedBody struct {
	io.ReadCloser
	buf    []byte
	unread []byte // part of buf
	sent   bool   // the buffer can be recycled
}

var inspectedBodies = sync.Pool{New: func() any { return new(inspectedBody) }}

// Read reads the buffer, and then the rest of the body.
func (b *inspectedBody) Read(p []byte) (int, error) {
	if len(b.unread) == 0 {
		return b.ReadCloser.Read(p)
	}
	n := copy(p, b.unread)
	b.unread = b.unread[n:]
	return n, nil
}

// Close closes the response. The body must not be used again.
func (b *inspectedBody) Close() error {
	err := b.ReadCloser.Close()
	if b.sent {
		*b = inspectedBody{buf: b.buf}
		inspectedBodies.Put(b)
	}
	return err
}

// sendInspected writes the buffered part of a response, if it has one, and leaves the rest in res.Body.
func (x *exchange) sendInspected(res *http.Response) error {
	b, ok := res.Body.(*inspectedBody)
	if !ok {
		return nil
	}
	for part := range slices.Chunk(b.unread, copySize) {
		if _, err := x.w.Write(part); err != nil {
			return err // the buffer is not reused, because an HTTP/2 server may still be reading it
		}
	}
	b.unread = nil
	b.sent = true
	return nil
}

// abortChecks holds, by path, the function that tells an aborted response from its body.
var abortChecks = map[string]func([]byte) bool{
	chatPath:        resume.Aborted,
	completionsPath: resume.Aborted,
	responsesPath: func(body []byte) bool {
		podErr := resume.ParsePodError(body)
		return podErr != nil && podErr.Retryable
	},
}

// noResponse is the body that trtllm-serve sends, with status 200, after a fatal error of its engine.
const noResponse = "null"

// checkAborted returns an error if the engine has aborted an unstreamed response. vLLM and SGLang send status 200
// with it.
func (a *attempt) checkAborted(res *http.Response) error {
	isAborted := abortChecks[a.x.in.URL.Path]
	replaceable := a.terms.repeatable || a.x.copyOf != nil
	inspects := replaceable || res.ContentLength == int64(len(noResponse))
	if !inspects || a.status != http.StatusOK || isAborted == nil || res.ContentLength <= 0 || res.ContentLength > maxInspected {
		return nil
	}
	b := inspectedBodies.Get().(*inspectedBody)
	b.buf = slices.Grow(b.buf[:0], int(res.ContentLength))[:res.ContentLength]
	n, err := io.ReadFull(res.Body, b.buf)
	aborted := string(b.buf) == noResponse || isAborted(b.buf[:n])
	if err == nil && aborted {
		inspectedBodies.Put(b)
		_ = res.Body.Close()
		a.note(toldError)
		a.first.Store(0) // the client has none of the response
		return resume.ErrAborted
	}
	b.ReadCloser = res.Body
	b.unread = b.buf[:n]
	res.Body = b
	return nil
}
