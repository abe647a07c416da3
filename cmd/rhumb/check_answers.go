package main

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
	"github.com/rhumb-lb/rhumb/director/today"
)

func newCheckAnswers() *cobra.Command {
	var host string
	var resolver netip.AddrPort
	cmd := &cobra.Command{
		Use: "answers [NAME]", Args: cobra.MaximumNArgs(1),
		Short: "Compare what DNS answers for a name today with what a director would",
		Long: `Compare what DNS answers for a name today with what a director would, for clients in
each country: before the name is delegated to it, or to see what has changed. Who the
clients are the resolver is told by EDNS client subnet; one that does not pass that on
is answered alike for all. Without NAME it shows what a director that only compares
(director.shadow) has found last.`,
	}
	daemon := askFlags(cmd)
	cmd.Flags().StringVar(&host, "host", "", "`label` in the director's zone that is to take the place of NAME; the zone itself without it")
	cmd.Flags().TextVar(&resolver, "resolver", netip.MustParseAddrPort("8.8.8.8:53"), "`ADDRESS:PORT` of whom to ask")
	cmd.RunE = asking(daemon, func(cmd *cobra.Command, c *client.Client, args []string) error {
		var would today.Answers
		if len(args) == 0 {
			if cmd.Flags().Changed("host") || cmd.Flags().Changed("resolver") {
				return badInput{errors.New("--host and --resolver are for a NAME; a shadow has its own in its configuration")}
			}
			if err := c.Get(cmd.Context(), "/api/v1/shadow", &would); err != nil {
				return err
			}
			return show(cmd, &would)
		}
		if err := c.Get(cmd.Context(), "/api/v1/answers?host="+url.QueryEscape(host), &would); err != nil {
			return err
		}
		bar := newBar(cmd.ErrOrStderr())
		bar.say(fmt.Sprintf("asking %s for clients in %d places", resolver, len(would.Cells)))
		err := would.Ask(cmd.Context(), today.Question{Name: args[0], Servers: []netip.AddrPort{resolver}})
		bar.clear()
		if err != nil {
			return err
		}
		return show(cmd, &would)
	})
	return cmd
}
