package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/simulations/campaign"
)

// writesCSV is the annotation of commands that accept --output csv.
const writesCSV = "writes-csv"

// outputFormat returns the value of -o. Its long name is --output, except where that is a price.
func outputFormat(cmd *cobra.Command) string {
	return cmp.Or(cmd.Flags().ShorthandLookup("o"), cmd.Flag("output")).Value.String()
}

// checkOutput validates the --output flag.
func checkOutput(cmd *cobra.Command) error {
	switch f, csv := outputFormat(cmd), cmd.Annotations[writesCSV] != ""; {
	case f == "text", f == "json", f == "csv" && csv:
		return nil
	case csv:
		return fmt.Errorf("output format %q: use text, json or csv", f)
	default:
		return fmt.Errorf("output format %q: use text or json", f)
	}
}

// wantsJSON reports whether --output selects JSON.
func wantsJSON(cmd *cobra.Command) bool { return outputFormat(cmd) == "json" }

// show prints v as text or JSON, according to --output.
func show(cmd *cobra.Command, v fmt.Stringer) error {
	if wantsJSON(cmd) {
		if list := reflect.ValueOf(v); list.Kind() == reflect.Slice && list.IsNil() {
			v = lines{} // [] instead of null
		}
		return json.NewEncoder(cmd.OutOrStdout()).Encode(v)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), v)
	return err
}

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// bar is a progress bar. It prints nothing unless the output is a terminal.
type bar struct {
	w       io.Writer // nil if disabled
	start   time.Time
	drawnAt time.Time
}

func newBar(w io.Writer) *bar {
	if !isTerminal(w) {
		return &bar{}
	}
	return &bar{w: w, start: time.Now()}
}

// redrawInterval limits how often the bar is redrawn.
const redrawInterval = 100 * time.Millisecond

func (b *bar) show(p campaign.Progress) {
	if p.Done == 0 {
		return
	}
	const width = 30
	full := int(p.Done * width)
	left := time.Duration(float64(time.Since(b.start)) * (1 - p.Done) / p.Done).Round(time.Second)
	b.setLine(fmt.Sprintf("%s%s %d of %d, %s at %v, %v left",
		strings.Repeat("█", full), strings.Repeat("░", width-full), p.Ended, p.Runs, p.Now, p.Virtual, left))
}

// setLine replaces the displayed line.
func (b *bar) setLine(line string) {
	now := time.Now()
	if b.w == nil || now.Sub(b.drawnAt) < redrawInterval {
		return
	}
	b.drawnAt = now
	_, _ = fmt.Fprint(b.w, "\r\033[K", line)
}

func (b *bar) clear() {
	if b.w != nil {
		_, _ = fmt.Fprint(b.w, "\r\033[K")
	}
}

// lines prints as one item per line, or as a JSON array.
type lines []string

// String implements fmt.Stringer.
func (l lines) String() string { return strings.Join(l, "\n") }

// formatWarnings returns one line for each warning.
func formatWarnings(all []string) string {
	var b strings.Builder
	for _, w := range all {
		fmt.Fprintf(&b, "warning: %s\n", w)
	}
	return b.String()
}

// timeLayout is the format of timestamps in text output.
const timeLayout = "2006-01-02 15:04:05 MST"

// mapSlice converts each element. It preserves nil, which JSON distinguishes from an empty slice.
func mapSlice[T, U any](in []T, convert func(T) U) []U {
	if in == nil {
		return nil
	}
	out := make([]U, len(in))
	for i, v := range in {
		out[i] = convert(v)
	}
	return out
}
