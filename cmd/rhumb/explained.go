package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"
)

// explanation is a director's decision for one client.
type explanation struct {
	ID      string         `json:"decision"`
	Client  string         `json:"client"`
	Cell    string         `json:"cell"`
	Found   string         `json:"found,omitempty"`
	Planned time.Time      `json:"planned"`
	Told    time.Time      `json:"told,omitzero"`
	Bucket  int            `json:"bucket"`
	Shares  map[string]int `json:"shares_of_256"`
	Turn    *struct {
		From    time.Time `json:"from"`
		Until   time.Time `json:"until"`
		Regions []string  `json:"regions"`
	} `json:"turn,omitempty"`
	Candidates []struct {
		Region string  `json:"region"`
		State  string  `json:"state"`
		RTT    float64 `json:"rtt_ms"`
		By     string  `json:"rtt_by"`
		Wait   float64 `json:"wait_ms"`
		Load   float64 `json:"load"`
		Slots  float64 `json:"capacity"`
		Target float64 `json:"target"`
		Reason string  `json:"reason"`
	} `json:"candidates"`
}

// String is a table of the regions in the order to try them.
func (e *explanation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "clients of %s (%s), decision %s\n", e.Client, e.Cell, e.ID)
	if e.Found != "" {
		fmt.Fprintf(&b, "placed by %s\n", e.Found)
	}
	if !e.Told.IsZero() {
		fmt.Fprintf(&b, "told at %s, by the plan of %s; made again it is the same\n", e.Told.Local().Format(moment), e.Planned.Local().Format(moment))
	}
	if e.Turn != nil {
		fmt.Fprintf(&b, "a resolver that stands for many clients: from %s to %s it is told of %s, and of each region as often as its SHARE says\n",
			e.Turn.From.Local().Format(time.TimeOnly), e.Turn.Until.Local().Format(time.TimeOnly), strings.Join(e.Turn.Regions, " and "))
	}
	if len(e.Shares) > 1 && e.Turn == nil {
		fmt.Fprintf(&b, "the clients of their place are divided, by a draw of 256: theirs is %d\n", e.Bucket)
	}
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "REGION\tSTATE\tAWAY\tBY\tWAIT\tREQUESTS\tSLOTS\tSHARE\tWHY")
	for _, c := range e.Candidates {
		share := 100 * float64(e.Shares[c.Region]) / 256 // of the clients of their place
		fmt.Fprintf(w, "%s\t%s\t%.0f ms\t%s\t%.0f ms\t%.0f\t%.0f\t%.0f %%\t%s\n", c.Region, c.State, c.RTT, c.By, c.Wait, c.Load, c.Slots, share, c.Reason)
	}
	_ = w.Flush() // into memory
	if len(e.Candidates) > 1 {
		first, next := e.Candidates[0], e.Candidates[1]
		when := fmt.Sprintf(", and the first of them from %.0f requests there on", first.Target)
		switch {
		case first.Target == 0: // pinned or frozen
			when = "; load moves nobody"
		case first.Load >= first.Target: // by chance, or because of others whom no answer moves
			when = ", and the first of them when more requests come there than now"
		}
		fmt.Fprintf(&b, "who goes to %s goes to %s if it is lost or drained%s\n", first.Region, next.Region, when)
	}
	return strings.TrimRight(b.String(), "\n")
}
