package main

import (
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
	"github.com/rhumb-lb/rhumb/simulations"
)

// foretell says what a drill would do.
func foretell(cmd *cobra.Command, c *client.Client, d *simulations.Drill) error {
	out := lines{}
	for _, f := range d.Timeline {
		q := url.Values{}
		for _, g := range d.Timeline { // what holds by then
			switch {
			case g.At > f.At || g.For > 0 && f.At >= g.At+g.For:
			case g.Do == simulations.Weight:
				q.Add("weight", fmt.Sprintf("%s=%d", g.Region, g.Share))
			default:
				q.Add("drain", string(g.Region))
			}
		}
		var would struct{ Strains []string }
		if err := c.Get(cmd.Context(), "/api/v1/preflight?"+q.Encode(), &would); err != nil {
			return err
		}
		out = append(out, fmt.Sprintf("%s: %s", f.At, &f))
		for _, s := range would.Strains {
			out = append(out, "  refused as things are: "+s)
		}
	}
	return show(cmd, append(out, "nothing was done; --yes does it"))
}
