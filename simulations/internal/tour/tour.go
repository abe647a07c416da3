// Package tour runs the smoke test behind "rhumb demo --check". It holds the
// step runner and the checks shared by the in-process demo (package inprocess) and
// the multi-process demo (package live), each of which adds its own faults.
package tour

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Step is one step of a smoke test.
type Step struct {
	Name string
	// Run returns a summary of what it observed, which may span several lines.
	Run func(context.Context) (string, error)
}

// Run runs the steps in order and prints each result and duration. It continues
// after a failure, unless ctx is canceled, and returns the joined errors.
func Run(ctx context.Context, out io.Writer, steps []Step) error {
	var failed []error
	start := time.Now()
	for i, s := range steps {
		stepStart := time.Now()
		summary, err := s.Run(ctx)
		mark := "ok    "
		if err != nil {
			mark, summary = "FAILED", err.Error()
			failed = append(failed, fmt.Errorf("%s: %w", s.Name, err))
		}
		_, _ = fmt.Fprintf(out, "%2d  %s %6.2f s  %s\n", i+1, mark, time.Since(stepStart).Seconds(), s.Name)
		for line := range strings.SplitSeq(summary, "\n") {
			_, _ = fmt.Fprintf(out, "%15s%s\n", "", line)
		}
		if err := ctx.Err(); err != nil {
			return errors.Join(append(failed, err)...)
		}
	}
	_, _ = fmt.Fprintf(out, "%d of %d steps passed in %.1f s\n", len(steps)-len(failed), len(steps), time.Since(start).Seconds())
	return errors.Join(failed...)
}
