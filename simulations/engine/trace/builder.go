package trace

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/internal/table"
)

// builder collects a trace's requests in the order of the file.
type builder struct {
	line     int // line number of the current record
	requests []Request
	times    timeColumn
	unsorted int // line of the first request that is earlier than its predecessor, or 0
	blocks   blocks
}

// add appends the request in a record.
func (b *builder) add(r record) error {
	n := len(b.requests)
	if n == maxRequests {
		return fmt.Errorf("the trace has more than the limit of %d requests; use a part of it", maxRequests)
	}
	at, how, err := r.arrival()
	if err != nil {
		return err
	}
	if n == 0 {
		b.times = timeColumn{how, r.name(timeField), b.line}
	} else if err := b.times.add(how); err != nil {
		return err
	}
	prompt, err := r.count(promptField, maxTokens)
	if err != nil {
		return err
	}
	answer, err := r.count(answerField, maxTokens)
	if err != nil {
		return err
	}
	if n > 0 && b.unsorted == 0 && at < b.requests[n-1].At {
		b.unsorted = b.line
	}
	b.requests = append(b.requests, Request{at, max(1, prompt), max(1, answer)})
	return b.blocks.add(r, n, max(1, prompt))
}

// unixTimes is the threshold for recognizing Unix times. If a trace's first request arrives this late or
// later, its times are taken to be Unix times and are shifted to start at zero.
const unixTimes = 365 * 24 * time.Hour

// finish checks and returns the trace.
func (b *builder) finish() (*Trace, error) {
	t := &Trace{Requests: b.requests, prefixes: b.blocks.prefixes(b.requests)}
	if b.unsorted != 0 {
		t.sort()
		t.warnings = append(t.warnings, fmt.Sprintf("line %d is earlier than the request before it; the requests were sorted by time", b.unsorted))
	}
	if len(t.Requests) < 2 || t.Every() == 0 {
		return nil, table.Errorf(b.line, "trace must have at least two requests with different timestamps")
	}
	if warning, err := b.times.check(t); err != nil {
		return nil, table.Errorf(b.times.line, "%s: %w", b.times.name, err)
	} else if warning != "" {
		t.warnings = append(t.warnings, warning)
	}
	if first := t.Requests[0].At; first >= unixTimes {
		for i := range t.Requests {
			t.Requests[i].At -= first
		}
	}
	return t, nil
}

// sort orders the requests and their prefixes by time. Simultaneous requests keep their order.
func (t *Trace) sort() {
	order := make([]int32, len(t.Requests))
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int {
		return cmp.Or(cmp.Compare(t.Requests[a].At, t.Requests[b].At), cmp.Compare(a, b))
	})
	t.Requests = reordered(t.Requests, order)
	if t.prefixes != nil {
		t.prefixes = reordered(t.prefixes, order)
	}
}

func reordered[T any](all []T, order []int32) []T {
	out := make([]T, len(all))
	for i, from := range order {
		out[i] = all[from]
	}
	return out
}
