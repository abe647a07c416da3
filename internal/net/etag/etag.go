// Package etag keeps a polled response that has not changed from being sent again (RFC 9110 section 13.1.2). Either side
// also works with a peer that does not use it.
package etag

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
)

// Handler tags the successful responses of next by their content, and responds with 304 if the client has that content.
// It holds each response in memory.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		held := &heldResponse{ResponseWriter: w, status: http.StatusOK}
		next.ServeHTTP(held, r)
		if held.status == http.StatusOK {
			sum := sha256.Sum256(held.body.Bytes())
			tag := fmt.Sprintf(`"%x"`, sum[:16])
			w.Header().Set("Etag", tag)
			if r.Header.Get("If-None-Match") == tag {
				w.WriteHeader(http.StatusNotModified)
				return
			}
		}
		w.WriteHeader(held.status)
		_, _ = held.body.WriteTo(w) // fails only if the client has disconnected
	})
}

type heldResponse struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

// WriteHeader implements http.ResponseWriter.
func (h *heldResponse) WriteHeader(status int) { h.status = status }

// Write implements http.ResponseWriter.
func (h *heldResponse) Write(b []byte) (int, error) { return h.body.Write(b) }

// Transport remembers the last tagged response that was read to its end, and returns it again when the server says that
// it is current. It is safe for concurrent use.
type Transport struct {
	Next http.RoundTripper

	last atomic.Pointer[entry]
}

type entry struct {
	url, tag string
	body     []byte
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet {
		return t.Next.RoundTrip(r)
	}
	url, last := r.URL.String(), t.last.Load()
	isKnown := last != nil && last.url == url
	if isKnown {
		r = r.Clone(r.Context())
		r.Header.Set("If-None-Match", last.tag)
	}
	resp, err := t.Next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	switch tag := resp.Header.Get("Etag"); {
	case isKnown && resp.StatusCode == http.StatusNotModified:
		_ = resp.Body.Close() // it is empty
		resp.StatusCode, resp.ContentLength = http.StatusOK, int64(len(last.body))
		resp.Body = io.NopCloser(bytes.NewReader(last.body))
	case tag != "" && resp.StatusCode == http.StatusOK:
		resp.Body = &recordedBody{ReadCloser: resp.Body, entry: entry{url: url, tag: tag}, store: &t.last}
	}
	return resp, nil
}

// recordedBody stores what has been read once it reaches the end, so the reader's limit on the size applies.
type recordedBody struct {
	io.ReadCloser
	entry entry
	store *atomic.Pointer[entry]
}

// Read implements io.Reader.
func (b *recordedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.entry.body = append(b.entry.body, p[:n]...)
	if errors.Is(err, io.EOF) {
		b.store.Store(new(b.entry))
	}
	return n, err
}
