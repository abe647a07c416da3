package telemetry

import (
	"io"
	"sync"
	"time"
)

const (
	// In each batchPeriod, the first unbatchedLines lines are written at once. Only a busy access log has more.
	batchPeriod    = 50 * time.Millisecond
	unbatchedLines = 16
	// maxBatch is half the capacity of a pipe on Linux, so that a write seldom waits for the reader.
	maxBatch = 32 << 10
)

// BatchWriter saves system calls by joining log lines while they arrive at a high rate. It delays a line
// by at most 50 ms, and never splits one. It is safe for concurrent use.
type BatchWriter struct {
	mu      sync.Mutex
	out     io.Writer
	pending []byte
	lines   int         // in the current period
	timer   *time.Timer // ends the current period
}

// NewBatchWriter returns a BatchWriter that writes to out. Call Flush before the process exits.
func NewBatchWriter(out io.Writer) *BatchWriter { return &BatchWriter{out: out} }

// Write writes or queues one line.
func (w *BatchWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lines++; w.lines == 1 {
		w.timer = time.AfterFunc(batchPeriod, w.Flush)
	}
	if len(w.pending)+len(line) > maxBatch {
		w.flushLocked()
	}
	if w.lines <= unbatchedLines || len(line) > maxBatch {
		return w.out.Write(line)
	}
	w.pending = append(w.pending, line...)
	return len(line), nil
}

// Flush writes the queued lines and ends the current period.
func (w *BatchWriter) Flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lines > 0 {
		w.timer.Stop()
		w.lines = 0
		w.flushLocked()
	}
}

func (w *BatchWriter) flushLocked() {
	if len(w.pending) > 0 {
		_, _ = w.out.Write(w.pending) // there is nowhere to report a failure of the log
		w.pending = w.pending[:0]
	}
}
