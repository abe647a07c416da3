package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/simulations/campaign"
)

// checkOutput refuses an output format that does not exist.
func checkOutput(cmd *cobra.Command) error {
	if f := cmd.Flag("output").Value.String(); f != "text" && f != "json" {
		return fmt.Errorf("output format %q: use text or json", f)
	}
	return nil
}

// show writes v as the -o flag says: its text, or the value as JSON.
func show(cmd *cobra.Command, v fmt.Stringer) error {
	if cmd.Flag("output").Value.String() == "json" {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(v)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), v)
	return err
}

// bar shows progress on a terminal, and nothing elsewhere.
type bar struct {
	w     io.Writer // nil for none
	began time.Time
	said  time.Time
}

func newBar(w io.Writer) *bar {
	f, ok := w.(*os.File)
	if !ok {
		return &bar{}
	}
	if info, err := f.Stat(); err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return &bar{}
	}
	return &bar{w: w, began: time.Now()}
}

// barEvery is how often the bar is drawn: as often as eyes tell.
const barEvery = 100 * time.Millisecond

func (b *bar) show(p campaign.Progress) {
	if p.Done == 0 {
		return
	}
	const width = 30
	full := int(p.Done * width)
	left := time.Duration(float64(time.Since(b.began)) * (1 - p.Done) / p.Done).Round(time.Second)
	b.say(fmt.Sprintf("%s%s %d of %d, %s at %v, %v left",
		strings.Repeat("█", full), strings.Repeat("░", width-full), p.Ended, p.Runs, p.Now, p.Virtual, left))
}

// say shows a line in the place of the last one.
func (b *bar) say(line string) {
	now := time.Now()
	if b.w == nil || now.Sub(b.said) < barEvery {
		return
	}
	b.said = now
	_, _ = fmt.Fprint(b.w, "\r\033[K", line)
}

func (b *bar) clear() {
	if b.w != nil {
		_, _ = fmt.Fprint(b.w, "\r\033[K")
	}
}

// lines are printed one below the other, and as a list in JSON.
type lines []string

// String implements fmt.Stringer.
func (l lines) String() string { return strings.Join(l, "\n") }

// moment is how times are shown to people.
const moment = "2006-01-02 15:04:05 MST"
