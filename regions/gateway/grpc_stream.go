package gateway

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/internal/transport/spool"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// streamIdle is how long the gateway waits for the first message of a gRPC
// stream to begin. It is long because clients open a stream before they have a
// request.
const streamIdle = 10 * time.Minute

// mayNameSeveralModels reports whether r is a client's gRPC stream. A spillover token is for one model.
func mayNameSeveralModels(r *http.Request) bool {
	return r.URL.Path == service+"ModelStreamInfer" && rpc.IsCall(r) && r.Header[spillHeader] == nil
}

// readStream receives the first message of a gRPC stream, which selects the model
// and the pod. Later messages are checked as they pass, their inputs by checkInput, or diverted if they name another model.
func (inbound *requestState) readStream(r *http.Request, limits client.Limits, checkInput func(name []byte) error) error {
	from := &timedReader{ReadCloser: r.Body, ctl: http.NewResponseController(inbound), limits: limits, due: 1, wait: streamIdle}
	messages := client.Inflate(r.Header, from, limits)
	first := &spool.Buffer{Threshold: limits.Buffer, Sender: limits.Sender}
	inbound.release = func() {
		_ = messages.Close()
		first.Close()
	}
	scanner := new(inbound.newMessageScanner())
	to := io.MultiWriter(scanner, first)
	var prefix bytes.Buffer // compression flag and length
	_, err := io.CopyN(to, io.TeeReader(messages, &prefix), messagePrefix)
	if err == nil {
		// Store at most limits.Size bytes. The rest of a larger message is only forwarded.
		size := min(int64(binary.BigEndian.Uint32(prefix.Bytes()[1:])), limits.Size)
		first.Expect(size)
		_, err = io.CopyN(to, messages, size)
	}
	if errors.Is(err, io.EOF) {
		err = errTruncatedCall
	}
	if err != nil {
		return err
	}
	from.stop()
	scanner.Field = nil
	if inbound.key != nil {
		scanner.Input = checkInput
	}
	inbound.state.decodeMessage()
	inbound.route.model = core.ModelName(scanner.Model)
	size := int64(binary.BigEndian.Uint32(prefix.Bytes()[1:]))
	inbound.measureMessage(first.Reader, size)
	messages = inbound.lanes.Divert(messages, scanner.Model, max(0, size-limits.Size))
	inbound.stream = &limitedStream{limits: limits, firstMessage: first.Reader(), ReadCloser: struct {
		io.Reader
		io.Closer
	}{inbound.withOwnIDs(io.MultiReader(first.Reader(), closeOnRead{first}, peek.Scan(messages, scanner))), messages}}
	r.Body = inbound.stream
	inbound.restoreRequestIDs(r)
	first.Forget()
	return nil
}

// closeOnRead is an empty reader that frees a buffer when read. Placed after the buffer in an
// io.MultiReader, it avoids holding the buffer for a stream that may last hours.
type closeOnRead struct{ buffer *spool.Buffer }

func (c closeOnRead) Read([]byte) (int, error) {
	c.buffer.Close()
	return 0, io.EOF
}

// timedReader fails a read if the client takes longer than limits.Stall to send
// a KiB. After stop it applies no timeout.
type timedReader struct {
	io.ReadCloser
	ctl    *http.ResponseController // nil once stopped
	limits client.Limits
	due    int           // bytes left to read before the time allowance is renewed
	wait   time.Duration // time left for those bytes
}

func (t *timedReader) Read(p []byte) (int, error) {
	if t.ctl == nil {
		return t.ReadCloser.Read(p)
	}
	began := time.Now()
	_ = t.ctl.SetReadDeadline(earliest(began.Add(t.wait), t.limits.Until))
	n, err := t.ReadCloser.Read(p)
	t.wait -= time.Since(began)
	t.due -= n
	if t.due <= 0 {
		t.due = 1 << 10
		t.wait = t.limits.Stall
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = client.ErrStalled
	case err != nil && !errors.Is(err, io.EOF):
		err = fmt.Errorf("%w: %w", client.ErrBroken, err)
	}
	return n, err
}

func (t *timedReader) stop() {
	_ = t.ctl.SetReadDeadline(time.Time{})
	t.ctl = nil
}

// earliest returns the earlier of two deadlines. The zero time means none.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
