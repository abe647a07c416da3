package proxy

import (
	"io"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/ollama"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
)

// isEventStream reports whether res is a successful event stream in a content
// coding that decodeResponse can remove.
func isEventStream(res *http.Response) bool { return isReadable(res) && hasEvents(res.Header) }

// isLineStream is like isEventStream for a stream of JSON lines.
func isLineStream(res *http.Response) bool {
	return isReadable(res) && hasType(res.Header, ollama.StreamType)
}

func isReadable(res *http.Response) bool {
	switch strings.ToLower(heads.Get(res.Header, "Content-Encoding")) {
	case "", "identity", "gzip", "deflate":
		return res.StatusCode == http.StatusOK
	default:
		return false
	}
}

// hasEvents reports whether a body's type is that of an event stream.
func hasEvents(h http.Header) bool { return hasType(h, "text/event-stream") }

func hasType(h http.Header, mediaType string) bool {
	kind, _, _ := strings.Cut(heads.Get(h, "Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(kind), mediaType)
}

// decodeResponse removes the content coding of a server that has ignored
// Accept-Encoding: identity.
func decodeResponse(res *http.Response) {
	coding := strings.ToLower(heads.Get(res.Header, "Content-Encoding"))
	if coding != "gzip" && coding != "deflate" {
		return
	}
	res.Body = &decodedResponse{ReadCloser: res.Body, coding: coding}
	res.ContentLength = -1
	res.Header.Del("Content-Encoding")
	res.Header.Del("Content-Length")
}

// decodedResponse creates its decoder on the first Read, because creating one blocks until the
// compression header arrives.
type decodedResponse struct {
	io.ReadCloser
	coding  string
	decoder io.Reader
	err     error
}

// Read reads decoded bytes.
func (d *decodedResponse) Read(p []byte) (int, error) {
	if d.decoder == nil && d.err == nil {
		d.decoder, d.err = peek.Decode(d.ReadCloser, d.coding)
	}
	if d.err != nil {
		return 0, d.err
	}
	return d.decoder.Read(p)
}
