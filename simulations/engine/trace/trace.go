// Package trace reads request traces: an arrival time and input and output token counts per request,
// and optionally the IDs of the prompt's blocks. It accepts delimited text and JSON, including the
// Azure and Mooncake LLM inference traces as published. docs/drill-format.md describes the formats.
package trace

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/internal/table"
)

// Size limits. The largest published Azure trace, a week of conversations, is within them.
const (
	maxSize     = 2 << 30
	maxRequests = 30_000_000
	maxBlocks   = 20_000_000
)

// Request is one request of a trace.
type Request struct {
	At             time.Duration
	Prompt, Answer int // tokens, at least one each
}

// Trace is a recorded load, sorted by time. It has at least two distinct timestamps.
type Trace struct {
	Requests []Request

	prefixes [][]gpu.Prefix // by request; nil if the file has no block IDs
	warnings []string
}

// Read reads a trace from a file of at most 2 GiB.
func Read(path string) (*Trace, error) {
	f, err := userfile.Open(path, maxSize)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read from
	t, err := read(f)
	if err != nil {
		return nil, table.InFile(path, err)
	}
	for i, w := range t.warnings {
		t.warnings[i] = fmt.Sprintf("%s: %s", path, w)
	}
	return t, nil
}

// read parses a trace. Problems with its contents are returned as a [*table.Error].
func read(from io.Reader) (*Trace, error) {
	r := bufio.NewReader(from)
	start, err := r.Peek(r.Size())
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	b, parse := &builder{}, (*builder).readTable
	if isJSON(start) {
		parse = (*builder).readJSON
	}
	if err := parse(b, r); err != nil {
		return nil, err
	}
	return b.finish()
}

// isJSON reports whether a file that starts with these bytes holds JSON objects. It looks past a
// Markdown code fence or a comment, so that such a line is reported as the problem.
func isJSON(start []byte) bool {
	if len(start) > 0 && bytes.ContainsAny(start[:1], "`/#") {
		_, start, _ = bytes.Cut(start, []byte("\n"))
	}
	return bytes.HasPrefix(bytes.TrimLeft(start, "[ \t\n"), []byte("{"))
}

// Warnings describes what is suspicious about the trace's file.
func (t *Trace) Warnings() []string { return t.warnings }

// Every returns the mean interval between requests.
func (t *Trace) Every() time.Duration {
	n := len(t.Requests)
	return (t.Requests[n-1].At - t.Requests[0].At) / time.Duration(n-1)
}

// Gap returns the interval before request i. For request 0 it returns the mean, so that the
// trace can loop.
func (t *Trace) Gap(i int) time.Duration {
	if i == 0 {
		return t.Every()
	}
	return t.Requests[i].At - t.Requests[i-1].At
}

// Mean returns the mean input and output token counts.
func (t *Trace) Mean() (prompt, answer float64) {
	for _, q := range t.Requests {
		prompt += float64(q.Prompt)
		answer += float64(q.Answer)
	}
	n := float64(len(t.Requests))
	return prompt / n, answer / n
}
