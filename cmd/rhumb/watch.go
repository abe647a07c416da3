package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// watchInterval is how often --watch refreshes its output.
	watchInterval = time.Second
	// clearScreen moves a terminal's cursor to the top left and erases the screen.
	clearScreen = "\033[H\033[2J"
)

// watch calls render once per watchInterval and prints its output, until ctx is canceled. If redraw is set, each
// output replaces the previous one. A failure of the first call is returned. Later ones are printed to errs, so
// that a watch outlasts a restart of the daemon.
func watch(ctx context.Context, out, errs io.Writer, redraw bool, render func(io.Writer) error) error {
	for n := range wakeup.Every(ctx, watchInterval) {
		var frame bytes.Buffer
		if redraw {
			frame.WriteString(clearScreen)
		}
		err := render(&frame)
		if ctx.Err() != nil {
			return nil // an interrupt is the normal way to end a watch
		}
		if err != nil && n == 0 {
			return err
		}
		if _, writeErr := frame.WriteTo(out); writeErr != nil {
			return writeErr
		}
		if err != nil {
			fmt.Fprintf(errs, "%s: %v; retrying\n", time.Now().Format(time.TimeOnly), err)
		}
	}
	return nil
}
