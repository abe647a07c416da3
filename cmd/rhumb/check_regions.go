package main

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/client"
	"github.com/rhumb-lb/rhumb/cmd/internal/trial"
)

func newCheckRegions() *cobra.Command {
	var o trial.Options
	var key, metrics string
	cmd := &cobra.Command{
		Use: "regions ZONE", Args: cobra.ExactArgs(1),
		Short: "Ask each region for one token of each of its models, the whole way that clients go",
		Long: `Ask each region for one token of each of its models, one after the other, the whole way that
clients go who are redirected to REGION.route.ZONE: name, connection, TLS, key, first token. What
regions there are, and which models each has, a director says. Exits with 1 if one fails,
so that it can run every few minutes and alarm; -o json has how long each step took.`,
	}
	daemon := askFlags(cmd)
	cmd.Flags().StringVar(&o.Scheme, "scheme", "https", "how the gateways listen: http or https")
	cmd.Flags().Uint16Var(&o.Port, "port", 0, "their `port`; else the scheme's own")
	cmd.Flags().StringVar(&key, "key-file", "", "`file` with an API key")
	cmd.Flags().StringVar(&metrics, "metrics", "", "leave the results for Prometheus, too: in a `file` that its node exporter reads, or at the URL of a Pushgateway")
	cmd.Flags().TextVar(&o.Resolver, "resolver", netip.AddrPort{}, "`ADDRESS:PORT` of whom to ask for names; else the system's")
	cmd.RunE = asking(daemon, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if o.Zone = args[0]; key != "" {
			text, err := os.ReadFile(key)
			if err != nil {
				return badInput{err}
			}
			o.Key = strings.TrimSpace(string(text))
		}
		var known regionList
		if err := c.Get(cmd.Context(), "/api/v1/regions", &known); err != nil {
			return err
		}
		all := trial.Trials{}
		for _, r := range known {
			for _, m := range r.Models {
				all = append(all, o.Make(cmd.Context(), r.ID, m.Name))
			}
		}
		if len(all) == 0 {
			return errors.New("nothing was asked: the director knows no region with a model")
		}
		var left error
		if metrics != "" {
			left = all.Leave(cmd.Context(), metrics)
		}
		if err := show(cmd, all); err != nil || all.Failed() == 0 {
			return errors.Join(left, err)
		}
		return errors.Join(left, fmt.Errorf("%d of %d failed", all.Failed(), len(all)))
	})
	return cmd
}
