package main

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func newExplain() *cobra.Command {
	cmd := &cobra.Command{
		Use: "explain [CLIENT [MODEL]]", Short: "Show where a client is routed, and why", Args: cobra.MaximumNArgs(2),
		Long: `Show where a client is routed for a model or the zone apex, and why. CLIENT is
an IP address, a /24 or a /48.

With --as-resolver, CLIENT is a resolver that sends no EDNS Client Subnet. If
traffic from its location is split, its answers rotate between the regions.

--at shows the routing at a past time. --replay recomputes a decision from its
ID, found in the Rhumb-Decision header, /v1/route, the _why record or this
command's output. Both require director.journal, and warn if this release's rules
give another plan than the recorded one.`,
	}
	var host, at, replay string
	var resolver bool
	cmd.RunE = withClient(addAdminFlags(cmd), func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		var e explanation
		if (replay == "") == (len(args) == 0) {
			return badInput{errors.New("rhumb explain: specify either a client address or --replay ID")}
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
			t, err := pastTime(cmd.Flag("at"), time.Now())
			if err != nil {
				return err
			}
			q.Set("at", t.Format(time.RFC3339Nano))
		}
		if resolver {
			q.Set("resolver", "true")
		}
		if err := c.Get(cmd.Context(), "/api/v1/explain?"+q.Encode(), &e); err != nil {
			return err
		}
		return show(cmd, &e)
	})
	cmd.Flags().StringVar(&host, "host", "", "host `name` in the zone that the client looks up, such as chat")
	cmd.Flags().BoolVar(&resolver, "as-resolver", false, "treat CLIENT as a resolver without EDNS Client Subnet")
	cmd.Flags().BoolVar(&resolver, "resolver", false, "the same as --as-resolver")
	cmd.Flags().StringVar(&at, "at", "", "`time` in the past: "+pastSyntax)
	cmd.Flags().StringVar(&replay, "replay", "", "recompute the decision with this `ID`")
	return cmd
}

// explanation is a director's decision for one client.
type explanation struct {
	adminapi.Explanation
	Candidates []candidate `json:"candidates"`
}

// candidate is a region that the client could be sent to. It redeclares two fields of adminapi.Candidate
// for -o json: Target, so that it is printed even when zero, and Reason, so that it still comes after
// Target in the output.
type candidate struct {
	adminapi.Candidate
	Target float64 `json:"target"`
	Reason string  `json:"reason"`
}

// String formats the decision with a table of regions in order of preference.
func (e *explanation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "clients of %s (%s), decision %s\n", e.Unit, e.Cell, e.ID)
	if e.Found != "" {
		fmt.Fprintf(&b, "located by %s\n", e.Found)
	}
	if !e.Told.IsZero() {
		fmt.Fprintf(&b, "answered at %s from the plan of %s; the replay matches\n", e.Told.Local().Format(timeLayout), e.Planned.Local().Format(timeLayout))
	}
	if r := e.Recorded; r != nil {
		fmt.Fprintf(&b, "answered at %s with %s; the plan below was computed again\n", r.At.Local().Format(timeLayout), r.Region)
	}
	if e.Turn != nil {
		fmt.Fprintf(&b, "shared resolver: from %s to %s it is sent to %s; answers rotate in proportion to SHARE\n",
			e.Turn.From.Local().Format(time.TimeOnly), e.Turn.Until.Local().Format(time.TimeOnly), strings.Join(e.Turn.Regions, " and "))
	}
	if len(e.Shares) > 1 && e.Turn == nil {
		fmt.Fprintf(&b, "traffic from this location is split into 256 buckets; this client is in bucket %d\n", e.Bucket)
	}
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "REGION\tSTATE\tRTT\tSOURCE\tWAIT\tTTFT\tSLOWER BY\tREQUESTS\tASSUMED SLOTS\tSHARE\tREASON")
	for _, c := range e.Candidates {
		share := 100 * float64(e.Shares[c.Region]) / 256 // percentage of this cell's clients; Shares counts 256ths
		state := c.State
		if state == "ready" && c.Failing == 1 {
			state = "failing"
		}
		fmt.Fprintf(w, "%s\t%s\t%.0f ms\t%s\t%.0f ms\t%s\t%s\t%.0f\t%.0f\t%.0f %%\t%s\n",
			c.Region, state, c.RTT, c.By, c.Wait, millisOrDash(c.TTFT), millisOrDash(c.Slowdown), c.Load, c.Slots, share, c.Reason)
	}
	_ = w.Flush() // a strings.Builder cannot fail
	if len(e.Candidates) > 1 {
		first, next := e.Candidates[0], e.Candidates[1]
		when := fmt.Sprintf("; traffic starts to shift at %.0f concurrent requests", first.Target)
		switch {
		case first.Target == 0: // the client is pinned, the plan is frozen, or gateways move the load
			when = "; load does not move these clients"
		case first.Load >= first.Target: // over target, by chance or through clients that cannot be rerouted
			when = "; traffic starts to shift if load rises further"
		}
		fmt.Fprintf(&b, "if %s is lost or drained, clients fail over to %s%s\n", first.Region, next.Region, when)
	}
	return strings.TrimRight(b.String()+formatWarnings(e.Warnings), "\n")
}

// millisOrDash formats a duration that is zero if unknown or negligible.
func millisOrDash(ms float64) string {
	if ms == 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f ms", ms)
}
