// Package trace reads request traces with an arrival time and input and output token counts per
// request, as in the public Azure and Mooncake LLM inference traces.
package trace

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"
)

// Request is one request of a trace.
type Request struct {
	At             time.Duration
	Prompt, Answer int // tokens, at least one each
}

// Trace is a recorded load, sorted by time. It has at least two distinct timestamps.
type Trace struct{ Requests []Request }

// columns are required, in any order. Other columns are ignored.
var columns = [...]string{"t_ms", "in_tok", "out_tok"}

// Read reads a trace from a CSV file with a header row.
func Read(path string) (*Trace, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read trace: %w", err)
	}
	defer func() { _ = f.Close() }()
	t, err := read(f)
	if err != nil {
		return nil, fmt.Errorf("%s:%w", path, err)
	}
	return t, nil
}

// read parses a trace. Its errors start with the line number.
func read(from io.Reader) (*Trace, error) {
	rows := csv.NewReader(from)
	rows.ReuseRecord = true
	head, err := rows.Read()
	if err != nil {
		return nil, fmt.Errorf("1: read CSV header: %w", err)
	}
	var at [len(columns)]int
	for i, name := range columns {
		if at[i] = slices.Index(head, name); at[i] < 0 {
			return nil, fmt.Errorf("1: missing column %s; the header must include %v", name, columns)
		}
	}
	t := &Trace{}
	for {
		row, err := rows.Read()
		if errors.Is(err, io.EOF) {
			return t, t.check()
		}
		if wrong := (*csv.ParseError)(nil); errors.As(err, &wrong) {
			return nil, fmt.Errorf("%d: %w", wrong.Line, wrong.Err)
		} else if err != nil {
			return nil, fmt.Errorf("%d: %w", len(t.Requests)+2, err)
		}
		line, _ := rows.FieldPos(0)
		q, err := request(row, at)
		if err != nil {
			return nil, fmt.Errorf("%d: %w", line, err)
		}
		if n := len(t.Requests); n > 0 && q.At < t.Requests[n-1].At {
			return nil, fmt.Errorf("%d: request is earlier than the previous one; sort the lines by t_ms", line)
		}
		t.Requests = append(t.Requests, q)
	}
}

func request(row []string, at [len(columns)]int) (Request, error) {
	var n [len(columns)]float64
	for i, name := range columns {
		var err error
		// 1e9 is eleven days in milliseconds, and more tokens than any model accepts.
		if n[i], err = strconv.ParseFloat(row[at[i]], 64); err != nil || !(n[i] >= 0 && n[i] <= 1e9) {
			return Request{}, fmt.Errorf("%s: %q must be a number from 0 to 1e9", name, row[at[i]])
		}
	}
	return Request{time.Duration(n[0] * float64(time.Millisecond)), max(1, int(n[1])), max(1, int(n[2]))}, nil
}

func (t *Trace) check() error {
	n := len(t.Requests)
	if n < 2 || t.Requests[n-1].At == t.Requests[0].At {
		return fmt.Errorf("%d: trace must have at least two requests with different timestamps", n+1)
	}
	return nil
}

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
