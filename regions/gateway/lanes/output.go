package lanes

import (
	"cmp"
	"encoding/binary"
	"io"
	"maps"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/deadlines"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// finishTimeout is how long a client may take to accept the end of its stream.
const finishTimeout = 30 * time.Second

// output is the response to the client.
type output struct {
	mu     sync.Mutex // guards the rest; a lane holds it from the first byte of a message to the last
	to     http.ResponseWriter
	begun  bool // the headers were written
	broken bool // a message was cut short, so no other can follow
}

// finish ends the response with the status of the given lane. All lanes must have ended.
func (o *output) finish(result *lane) {
	_ = deadlines.Of(o.to).SetWriteDeadline(time.Now().Add(finishTimeout))
	h := o.to.Header()
	maps.Copy(h, result.header)
	if !o.begun {
		o.to.WriteHeader(cmp.Or(result.status, http.StatusOK))
		return
	}
	if result.refused {
		h[http.TrailerPrefix+rpc.StatusHeader] = h[rpc.StatusHeader]
		h[http.TrailerPrefix+rpc.MessageHeader] = h[rpc.MessageHeader]
	}
}

// lane is the http.ResponseWriter of one model's stream. The client gets the headers of the first lane that responds.
type lane struct {
	stream *Stream
	model  string
	input  *pipe

	staleTest  atomic.Pointer[func() bool] // see RenewIf
	isReplaced bool                        // guarded by Stream.mu

	header  http.Header
	status  int
	refused bool // the response has a status and no messages

	prefix []byte // of the message that is being written; empty between messages
	left   int    // of that message, once its prefix is complete
}

func (s *Stream) newLane() *lane { return &lane{stream: s, input: newPipe(), header: http.Header{}} }

func (l *lane) succeeded() bool {
	code, answered := rpc.Answered(l.header)
	return answered && code == rpc.OK
}

// Header implements http.ResponseWriter.
func (l *lane) Header() http.Header { return l.header }

// WriteHeader implements http.ResponseWriter.
func (l *lane) WriteHeader(status int) {
	if l.status != 0 || status < http.StatusOK {
		return
	}
	l.status = status
	if status != http.StatusOK && l.stream.isSplit() { // its body is not made of messages
		l.status = http.StatusOK
		rpc.Refuse(l, rpc.FromHTTP(status), http.StatusText(status))
	}
	if _, l.refused = rpc.Answered(l.header); l.refused {
		return
	}
	out := l.lockOutput()
	defer l.unlockOutput()
	if !out.begun {
		out.begun = true
		maps.Copy(out.to.Header(), l.header)
		out.to.WriteHeader(status)
	}
}

// Write implements http.ResponseWriter.
func (l *lane) Write(p []byte) (written int, err error) {
	if l.WriteHeader(http.StatusOK); l.refused {
		return len(p), nil
	}
	for written < len(p) && err == nil {
		var n int
		n, err = l.writeMessage(p[written:])
		written += n
	}
	return written, err
}

// writeMessage writes p up to the end of the current message.
func (l *lane) writeMessage(p []byte) (int, error) {
	out := l.lockOutput()
	defer l.unlockOutput()
	if out.broken {
		return 0, io.ErrClosedPipe
	}
	n := min(prefixSize-len(l.prefix), len(p))
	if l.prefix = append(l.prefix, p[:n]...); len(l.prefix) < prefixSize {
		return out.to.Write(p)
	}
	if n > 0 {
		l.left = int(binary.BigEndian.Uint32(l.prefix[1:]))
	}
	content := min(l.left, len(p)-n)
	if l.left -= content; l.left == 0 {
		l.prefix = l.prefix[:0]
	}
	return out.to.Write(p[:n+content])
}

// FlushError sends what has been written.
func (l *lane) FlushError() error {
	if l.WriteHeader(http.StatusOK); l.refused {
		return nil
	}
	out := l.lockOutput()
	defer l.unlockOutput()
	return http.NewResponseController(out.to).Flush()
}

func (l *lane) lockOutput() *output {
	if len(l.prefix) == 0 {
		l.stream.out.mu.Lock()
	}
	return &l.stream.out
}

func (l *lane) unlockOutput() {
	if len(l.prefix) == 0 {
		l.stream.out.mu.Unlock()
	}
}

// abandonMessage releases the output lock of a lane that has ended within a message, and reports whether it has.
func (l *lane) abandonMessage() bool {
	if len(l.prefix) == 0 {
		return false
	}
	l.stream.out.broken, l.prefix = true, nil
	l.unlockOutput()
	return true
}

// SetReadDeadline ends the lane's input if t has passed. Handlers keep later deadlines in a [deadlines.Lazy].
func (l *lane) SetReadDeadline(t time.Time) error {
	if !hasPassed(t) {
		return nil
	}
	if l.input.end(os.ErrDeadlineExceeded); l.stream.isSplit() {
		return nil
	}
	return deadlines.Of(l.stream.out.to).SetReadDeadline(t)
}

// SetWriteDeadline resets the client's stream if t has passed.
func (l *lane) SetWriteDeadline(t time.Time) error {
	if !hasPassed(t) {
		return nil
	}
	return deadlines.Of(l.stream.out.to).SetWriteDeadline(t)
}

func hasPassed(t time.Time) bool { return !t.IsZero() && !t.After(time.Now()) }
