package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestWatchOutlastsFailures(t *testing.T) {
	for redraw, want := range map[bool]string{false: "1\n3\n", true: clearScreen + "1\n" + clearScreen + clearScreen + "3\n"} {
		virtualtime.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
			defer cancel()
			var out, errs strings.Builder
			calls := 0
			err := watch(ctx, &out, &errs, redraw, func(w io.Writer) error {
				if calls++; calls == 2 {
					return errors.New("connection refused")
				}
				_, err := fmt.Fprintln(w, calls)
				return err
			})
			if err != nil || out.String() != want || !strings.HasSuffix(errs.String(), ": connection refused; retrying\n") {
				t.Errorf("redraw %v: error %v, output %q, standard error %q", redraw, err, out.String(), errs.String())
			}
		})
	}
}

func TestWatchReturnsFirstFailure(t *testing.T) {
	want := errors.New("wrong address")
	if err := watch(t.Context(), io.Discard, io.Discard, false, func(io.Writer) error { return want }); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}
