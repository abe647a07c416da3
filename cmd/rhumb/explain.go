package main

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
)

func newExplain() *cobra.Command {
	cmd := &cobra.Command{
		Use: "explain [CLIENT [MODEL]]", Short: "Say where a client goes, and why", Args: cobra.MaximumNArgs(2),
		Long: `Say where a client goes, by its address or its /24 or /48, and why: for a model, or for the zone itself.
With --resolver the address is that of a resolver that does not say for whom it asks. Where
the clients of its place are divided, such a one is told the regions in turn.
With --at it is where it went at that time, and with --replay a decision is made again that
was told by its ID: in the field Rhumb-Decision, by /v1/route, by _why or by this command. Both
need the director's journal.`,
	}
	var host, at, replay string
	var resolver bool
	cmd.RunE = asking(askFlags(cmd), func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		var e explanation
		if (replay == "") == (len(args) == 0) {
			return badInput{errors.New("rhumb explain: want a client's address, or --replay ID")}
		}
		if replay != "" {
			if err := c.Get(cmd.Context(), "/api/v1/decisions/"+url.PathEscape(replay), &e); err != nil {
				return err
			}
			return show(cmd, &e)
		}
		q := url.Values{"client": {args[0]}}
		if len(args) == 2 {
			q.Set("model", args[1])
		}
		if host != "" {
			q.Set("host", host)
		}
		if at != "" {
			q.Set("at", at)
		}
		if resolver {
			q.Set("resolver", "true")
		}
		if err := c.Get(cmd.Context(), "/api/v1/explain?"+q.Encode(), &e); err != nil {
			return err
		}
		return show(cmd, &e)
	})
	cmd.Flags().StringVar(&host, "host", "", "`name` in the zone that the client asks, such as chat")
	cmd.Flags().BoolVar(&resolver, "resolver", false, "the client is a resolver that does not say for whom it asks")
	cmd.Flags().StringVar(&at, "at", "", "`time` in the past, like 2026-01-02T15:04:05Z")
	cmd.Flags().StringVar(&replay, "replay", "", "make the decision `ID` again")
	return cmd
}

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
