package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
)

func newStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "List the regions as a director sees them: how they do, and how it hears of them", Args: cobra.NoArgs,
		Long: `List the regions as a director sees them: how they do, and how it hears of them.

HEARD is gossip, or link where the region's agent has opened a stream to the director. It is
probe where neither comes through and the region tells the director only what it is asked, and
not where nothing was heard for two seconds.`,
	}
	daemon := askFlags(cmd)
	cmd.AddCommand(newStatusMembers(daemon), newStatusDistances(daemon))
	cmd.RunE = asking(daemon, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		s := regionList{}
		if err := c.Get(cmd.Context(), "/api/v1/regions", &s); err != nil {
			return err
		}
		return show(cmd, s)
	})
	return cmd
}

// regionList are regions as the admin API has them.
type regionList []struct {
	ID     string  `json:"id"`
	State  string  `json:"state"`
	Reason string  `json:"reason"`
	Heard  string  `json:"heard"`
	Doubt  string  `json:"doubt"`
	Age    float64 `json:"status_age_ms"`
	Models []struct {
		Name     string  `json:"name"`
		Pods     int     `json:"pods_taking"`
		Slots    float64 `json:"slots"`
		InFlight int     `json:"in_flight"`
		Queued   int     `json:"queued"`
	} `json:"models"`
}

// String is a table, with a line for each model of a region.
func (all regionList) String() string {
	if len(all) == 0 {
		return "no region was heard of yet"
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "REGION\tSTATE\tHEARD\tAGO\tMODEL\tPODS\tREQUESTS\tSLOTS\tREASON")
	for _, r := range all {
		ago := time.Duration(r.Age * float64(time.Millisecond)).Round(100 * time.Millisecond)
		head := fmt.Sprintf("%s\t%s\t%s\t%s", r.ID, r.State, r.Heard, ago)
		if len(r.Models) == 0 {
			fmt.Fprintf(w, "%s\t\t\t\t\t%s\n", head, r.Reason)
		}
		for i, m := range r.Models {
			if i > 0 {
				head, r.Reason = "\t\t\t", ""
			}
			fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%g\t%s\n", head, m.Name, m.Pods, m.InFlight+m.Queued, m.Slots, r.Reason)
		}
	}
	_ = w.Flush() // into memory
	for _, r := range all {
		if r.Doubt != "" {
			fmt.Fprintf(&b, "\n%s: %s.\n", r.ID, r.Doubt)
		}
	}
	return strings.TrimRight(b.String(), "\n")
}
