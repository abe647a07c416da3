package main

import (
	"errors"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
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
	cmd.RunE = asking(askFlags(cmd), func(cmd *cobra.Command, c *client.Client, args []string) error {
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
