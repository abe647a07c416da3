package dashboard

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxStreams limits the number of open event streams.
	maxStreams = 256

	// writeTimeout is how long a client may take to accept one event before its stream is closed.
	writeTimeout = 10 * time.Second
)

// gzipHeader starts a gzip stream without a name or modification time (RFC 1952 section 2.3).
var gzipHeader = []byte{0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff}

// Feed shares one changing JSON document among any number of readers. It builds, encodes and compresses the document at
// most once per call to [Feed.Expire], and only when a client requests it.
type Feed struct {
	build   func() any
	streams atomic.Int32
	dropped atomic.Int64 // streams refused, or closed because their client stopped reading

	mu         sync.Mutex // guards the fields below, and is held while building
	current    *frame     // nil if expired
	compressor *flate.Writer
}

// frame is one version of the document.
type frame struct {
	json     []byte
	event    []byte        // json as a server-sent event
	deflated []byte        // event as self-contained DEFLATE blocks
	expired  chan struct{} // closed when there is a newer version
}

// NewFeed returns a feed of the documents that build returns.
func NewFeed(build func() any) *Feed { return &Feed{build: build} }

// Expire discards the current document, so that open streams send a new one.
func (f *Feed) Expire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current != nil {
		close(f.current.expired)
		f.current = nil
	}
}

// JSON returns the current document.
func (f *Feed) JSON() (json.RawMessage, error) {
	current, err := f.frame()
	if err != nil {
		return nil, err
	}
	return current.json, nil
}

func (f *Feed) frame() (*frame, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current != nil {
		return f.current, nil
	}
	document, err := json.Marshal(f.build())
	if err != nil {
		return nil, fmt.Errorf("encode the overview: %w", err)
	}
	// The JSON encoder escapes line breaks, so the document fits in one data line.
	event := slices.Concat([]byte("event: overview\ndata: "), document, []byte("\n\n"))
	// A reset compressor refers to no earlier data, and Flush ends on a byte boundary without ending the stream. The
	// result can therefore be appended to any client's gzip stream, whenever that client joined.
	var deflated bytes.Buffer
	if f.compressor == nil {
		f.compressor, _ = flate.NewWriter(nil, flate.BestSpeed) // the level is valid
	}
	f.compressor.Reset(&deflated)
	_, _ = f.compressor.Write(event) // writing to a buffer cannot fail
	_ = f.compressor.Flush()
	f.current = &frame{json: document, event: event, deflated: deflated.Bytes(), expired: make(chan struct{})}
	return f.current, nil
}

// Stream returns a handler that sends the current document and every later one as server-sent events, for as long as
// allows accepts the request. A slow client skips versions instead of queueing them.
func (f *Feed) Stream(allows func(*http.Request) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer f.streams.Add(-1)
		if f.streams.Add(1) > maxStreams {
			f.dropped.Add(1)
			http.Error(w, fmt.Sprintf("%d event streams are open already; close one, or poll /api/v1/overview", maxStreams), http.StatusServiceUnavailable)
			return
		}
		h := w.Header()
		h.Set("Content-Type", "text/event-stream")
		h.Set("Cache-Control", "no-store")
		h.Set("X-Accel-Buffering", "no") // asks NGINX not to buffer the response
		if r.Method == http.MethodHead {
			return
		}
		// The server's read timeout would cancel the request's context. Test recorders have no deadlines to set.
		control := http.NewResponseController(w)
		_ = control.SetReadDeadline(time.Time{})
		compress := acceptsGzip(r)
		if compress {
			h.Set("Content-Encoding", "gzip")
			_, _ = w.Write(gzipHeader) // a failure recurs with the first event
		}
		for allows(r) {
			current, err := f.frame()
			if err != nil {
				return
			}
			event := current.event
			if compress {
				event = current.deflated
			}
			_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err = w.Write(event); err == nil {
				err = control.Flush()
			}
			if errors.Is(err, os.ErrDeadlineExceeded) {
				f.dropped.Add(1)
			}
			if err != nil {
				return
			}
			select {
			case <-current.expired:
			case <-r.Context().Done():
				return
			}
		}
	})
}
