// Package client reads request bodies and writes responses on behalf of the proxy. Its errors,
// such as a slow, broken or oversized body or an unread response, never count against a pod.
// Deadlines are rolling: a stream may last for hours, but may not stall.
package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/internal/transport/spool"
)

// Errors from reading a request body.
var (
	ErrTooLarge = errors.New("request body too large")
	ErrStalled  = errors.New("request body stalled")
	ErrBroken   = errors.New("failed to read request body")
	ErrClosed   = errors.New("request body closed: the request has ended")
	ErrOverdue  = errors.New("request deadline exceeded while reading the body")
)

// Limits bounds the size of a request body and the time to receive it.
type Limits struct {
	// Size is the largest body in bytes, both before and after decompression.
	// Buffer is the largest that is kept in memory rather than in a temporary file.
	Size, Buffer int64
	// Stall is how long the client may take for the next KiB.
	Stall time.Duration
	// Until is the deadline at which reading fails with ErrOverdue. The zero
	// value means no deadline.
	Until time.Time
	// Sender identifies the client, so that the room for large bodies is shared fairly.
	Sender uint64
}

// Body is a request body. It is either whole (fully received, so it can be sent any number of
// times) or the client's side of a gRPC stream.
type Body struct {
	stored spool.Buffer
	stream *source       // nil if the body is whole
	length int64         // in bytes, -1 for a stream
	took   time.Duration // time taken to receive a whole body
	reader io.Reader     // of [storedBody]; created on demand, so that Forget frees the memory
}

// Read receives and decompresses the whole body of r, so that slow and broken
// senders never hold a pod's slot. It updates r to describe the result; a second
// call returns the same Body. The caller must call [Body.Release].
func Read(r *http.Request, ctl *http.ResponseController, l Limits) (*Body, error) {
	if done, ok := r.Body.(*storedBody); ok {
		if done.length > l.Size {
			return nil, sizeError(l.Size)
		}
		return (*Body)(done), nil
	}
	if r.Body == nil || r.Body == http.NoBody || r.ContentLength == 0 {
		return &Body{}, nil
	}
	if r.ContentLength > l.Size {
		return nil, sizeError(l.Size)
	}
	began := time.Now()
	from := &source{from: r.Body, ctl: ctl, left: l.Size, stall: l.Stall, until: l.Until}
	b := &Body{stored: spool.Buffer{Threshold: l.Buffer, Sender: l.Sender}}
	if err := b.receive(r, from, l); err != nil {
		from.release()
		b.Release()
		if from.err != nil && !errors.Is(from.err, io.EOF) {
			err = from.err // prefer the read error to the decompressor error that it caused
		}
		return nil, err
	}
	b.took = time.Since(began)
	r.Body = (*storedBody)(b)
	if r.ContentLength > 0 {
		r.ContentLength = b.length
	}
	return b, nil
}

func (b *Body) receive(r *http.Request, from io.Reader, l Limits) (err error) {
	_, encoded := r.Header["Content-Encoding"]
	var to io.Writer = &b.stored
	b.stored.Expect(r.ContentLength)
	switch {
	case !encoded && !rpc.IsCall(r) && r.ContentLength > 0 && r.ContentLength <= l.Buffer:
		// Read straight into memory. If the body goes on beyond its declared length, decode gets the rest.
		err = b.stored.Fill(from, int(r.ContentLength))
		if b.length = b.stored.Size(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	case !encoded && !rpc.IsCall(r) && r.ContentLength > l.Buffer:
		from = fullReader{from}
	case rpc.IsCall(r):
		messages := Inflate(r.Header, io.NopCloser(from), l)
		defer messages.Close()
		from, to = messages, messageStore{&b.stored}
	}
	_, err = decode(to, from, strings.Join(r.Header["Content-Encoding"], ","), l.Size)
	b.length = b.stored.Size()
	delete(r.Header, "Content-Encoding")
	return err
}

// fullReader fills each read unless the input ends, because a few large writes to a file cost much less than one for
// each TLS record.
type fullReader struct{ from io.Reader }

func (f fullReader) Read(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		more, err = f.from.Read(p[n:])
		n += more
	}
	return n, err
}

// messageStore stores a gRPC call, which announces its size in its first bytes rather than in a header.
type messageStore struct{ buffer *spool.Buffer }

func (m messageStore) Write(p []byte) (int, error) {
	const prefix = 5 // compression flag and length
	start := m.buffer.Bytes()
	if m.buffer.Size() == 0 {
		start = p
	}
	if len(start) >= prefix {
		m.buffer.Expect(prefix + int64(binary.BigEndian.Uint32(start[1:])))
	}
	return m.buffer.Write(p)
}

const copySize = 64 << 10

var copyBuffers = sync.Pool{New: func() any { return new([copySize]byte) }}

const errZstdWindow = peek.BodyError("the request's zstd window exceeds 8 MiB: compress it at level 19 or below, without --long")

// decode decompresses all of from into to and returns the decompressed size.
func decode(to io.Writer, from io.Reader, encoding string, limit int64) (n int64, err error) {
	buf := copyBuffers.Get().(*[copySize]byte)
	defer copyBuffers.Put(buf)
	plain, err := peek.Decode(from, encoding)
	if err == nil {
		n, err = io.CopyBuffer(to, io.LimitReader(plain, min(limit, math.MaxInt64-1)+1), buf[:])
	}
	switch {
	case n > limit:
		return n, sizeError(limit)
	case err == nil:
		_, err = io.Copy(io.Discard, from) // read to the end, since zlib stops reading at its checksum
		return n, err
	case plain == from, errors.Is(err, peek.ErrEncoding), errors.Is(err, spool.ErrFull):
		return n, err
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return n, errZstdWindow
	default:
		return n, peek.BodyError(fmt.Sprintf("the request is not valid %s data", encoding))
	}
}

// storedBody replaces the body of a request that [Read] has received.
type storedBody Body

func (s *storedBody) Read(p []byte) (int, error) {
	if s.reader == nil {
		s.reader = (*Body)(s).Content()
	}
	return s.reader.Read(p)
}

func (*storedBody) Close() error { return nil }

// UploadTime returns how long [Read] took for r, or 0 if it has not been called.
func UploadTime(r *http.Request) time.Duration {
	if done, ok := r.Body.(*storedBody); ok {
		return done.took
	}
	return 0
}

// Stream wraps the client's side of a bidirectional stream. It is forwarded as it arrives, has
// no deadline, and cannot be resent once any of it was read.
func Stream(r *http.Request, ctl *http.ResponseController) *Body {
	return &Body{stream: &source{from: r.Body, ctl: ctl, left: math.MaxInt64, noDeadline: true}, length: -1}
}

// Whole reports whether all of the body has been received.
func (b *Body) Whole() bool { return b.stream == nil }

// Length returns the size in bytes, or -1 if it is unknown.
func (b *Body) Length() int64 { return b.length }

// Memory returns the bytes of memory that hold the body. b may be nil.
func (b *Body) Memory() int64 {
	if b == nil {
		return 0
	}
	return int64(cap(b.stored.Bytes()))
}

// Bytes returns a whole body, which must not be changed, and is valid until Forget or Release. It loads a large body into
// memory; prefer Content or WriteTo.
func (b *Body) Bytes() []byte {
	if data := b.stored.Bytes(); data != nil {
		return data
	}
	data, err := io.ReadAll(b.stored.Reader())
	if err != nil || len(data) == 0 {
		return nil
	}
	return data
}

// WriteTo writes a whole body to w.
func (b *Body) WriteTo(w io.Writer) (int64, error) {
	if data := b.stored.Bytes(); data != nil {
		n, err := w.Write(data)
		return int64(n), err
	}
	return io.Copy(w, b.stored.Reader())
}

// ReadAt reads a part of a whole body, until Forget or Release.
func (b *Body) ReadAt(p []byte, offset int64) (int, error) { return b.stored.ReadAt(p, offset) }

// WriteRange writes the bytes of a whole body from start up to end to w.
func (b *Body) WriteRange(w io.Writer, start, end int64) (err error) {
	if data := b.stored.Bytes(); data != nil {
		_, err = w.Write(data[start:end])
	} else {
		err = spool.WriteRange(w, b.stored.Reader(), start, end)
	}
	return err
}

// Content returns a whole body for random access, or nil if the body is not
// whole. The result remains readable after Forget, until Release.
func (b *Body) Content() *io.SectionReader {
	if !b.Whole() {
		return nil
	}
	return b.stored.Reader()
}

// Intact reports whether the body can still be sent from its start.
func (b *Body) Intact() bool { return b.stream == nil || b.stream.read.Load() == 0 }

// Failure returns the error that the client caused while a stream was read, or nil.
func (b *Body) Failure() error {
	if b == nil || b.stream == nil {
		return nil
	}
	if err := b.stream.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// Open returns the body from its start, for one attempt. For a stream or a
// large body, each read calls onProgress, so that the caller can tell
// progress from a stall.
func (b *Body) Open(onProgress func()) io.ReadCloser {
	switch {
	case b.length == 0:
		return http.NoBody
	case b.stream != nil:
		return &streamBody{progressReader{b.stream, onProgress}, b.stream}
	case b.stored.Bytes() != nil:
		return b.stored.Open()
	default:
		return io.NopCloser(progressReader{b.stored.Reader(), onProgress})
	}
}

// streamBody is the client's half of a stream.
type streamBody struct {
	io.Reader
	from *source
}

// Close interrupts a pending read, because net/http closes the body of a lost connection and
// then waits for its reader. An unread body stays open for the next attempt.
func (b *streamBody) Close() error {
	if b.from.read.Load() > 0 {
		b.from.release()
	}
	return nil
}

// Forget drops the in-memory copy of the body. Call it once the response has begun: no retry
// follows, and streams are long-lived.
func (b *Body) Forget() { b.stored.Forget() }

// Release frees the storage and waits for any reader of a stream to stop. A read after the
// handler returns would consume the next request's bytes.
func (b *Body) Release() {
	if b == nil {
		return
	}
	b.stored.Close()
	if b.stream != nil {
		b.stream.release()
	}
}

type progressReader struct {
	r     io.Reader
	moved func()
}

func (m progressReader) Read(p []byte) (int, error) {
	n, err := m.r.Read(p)
	m.moved()
	return n, err
}
