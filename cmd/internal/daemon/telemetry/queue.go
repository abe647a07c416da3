package telemetry

import (
	"bytes"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxQueued bounds the bytes that wait for the reader. It holds about 10,000 lines of an access log.
	maxQueued = 4 << 20
	// writePause follows each write, so that a busy access log costs about 300 system calls a second
	// rather than one for each line.
	writePause = 3 * time.Millisecond
	// flushTimeout is how long a blocked reader can delay the exit of the process.
	flushTimeout = 2 * time.Second
)

// Queue writes lines in the background, so that a reader that is blocked, slow or gone delays no caller.
// Lines that do not fit in the queue, or whose write fails, are dropped and counted. It is safe for
// concurrent use.
type Queue struct {
	out io.Writer

	mu       sync.Mutex // guards the fields below; never held while writing
	pending  []byte
	drained  chan struct{} // closed when the writing goroutine ends; nil if none is running
	dropped  int
	reported int          // the value of dropped at the last warning
	log      *slog.Logger // nil until ReportTo
}

// NewQueue returns a Queue that writes to out. Call Flush before the process exits.
func NewQueue(out io.Writer) *Queue { return &Queue{out: out} }

// ReportTo makes the queue log the number of dropped lines whenever it can write again.
func (q *Queue) ReportTo(log *slog.Logger) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.log = log
}

// Dropped returns the number of lines that have been dropped.
func (q *Queue) Dropped() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Write queues or drops whole lines. It never fails.
func (q *Queue) Write(lines []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pending)+len(lines) > maxQueued {
		q.dropped += countLines(lines)
		return len(lines), nil
	}
	q.pending = append(q.pending, lines...)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.drain()
	}
	return len(lines), nil
}

func countLines(text []byte) int { return bytes.Count(text, []byte("\n")) }

// drain writes until the queue is empty.
func (q *Queue) drain() {
	for batch := q.take(nil); batch != nil; batch = q.take(batch) {
		if written, err := q.out.Write(batch); err != nil {
			q.drop(batch[written:])
		} else {
			q.reportDrops()
		}
		time.Sleep(writePause)
	}
}

// take returns the queued lines and keeps spare as the buffer for later ones. If there are none, it
// returns nil and the caller must stop writing.
func (q *Queue) take(spare []byte) []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.pending
	if len(batch) == 0 {
		close(q.drained)
		q.drained = nil
		return nil
	}
	q.pending = spare[:0]
	return batch
}

func (q *Queue) drop(lines []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropped += countLines(lines)
}

// reportDrops logs the lines that were dropped since the last warning. It waits until the queue has room,
// because the warning passes through it too.
func (q *Queue) reportDrops() {
	q.mu.Lock()
	log := q.log
	lines := q.dropped - q.reported
	due := log != nil && lines > 0 && len(q.pending) < maxQueued/2
	if due {
		q.reported = q.dropped
	}
	q.mu.Unlock()
	if due {
		log.Warn("log lines were dropped; check the program that reads standard error", "lines", lines)
	}
}

// Flush waits until the queued lines are written, but no longer than two seconds.
func (q *Queue) Flush() {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(flushTimeout):
	}
}
