package main

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
)

func newStatusPods(daemon *adminclient.Options) *cobra.Command {
	return &cobra.Command{
		Use: "pods", Short: "List an agent's pods, and why each is in or out", Args: cobra.NoArgs,
		Long: `List the pods of rhumb serve, or of the agent whose admin API --admin names.
Directors know only how many pods a region has.`,
		Example: "  rhumb status pods --admin 127.0.0.1:8089",
		RunE: withClient(daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
			var all podList
			err := c.Get(cmd.Context(), "/api/v1/pods", &all)
			if r, ok := errors.AsType[*adminclient.StatusError](err); ok && r.Status == http.StatusNotFound {
				return badInput{fmt.Errorf("%s is not an agent; pass the admin address of a region's agent with --admin", daemon.Address)}
			} else if err != nil {
				return err
			}
			return show(cmd, all)
		}),
	}
}

// podList is the output of rhumb status pods.
type podList []struct {
	ID       string `json:"id"`
	Model    string `json:"model"`
	Verdict  string `json:"verdict"`
	Why      string `json:"why"`
	Engine   string `json:"engine"`
	InFlight int    `json:"in_flight"`
	Slots    int    `json:"slots"`
	Served   uint64 `json:"served"`
	Failed   uint64 `json:"failed"`
}

// String formats a table with one row per pod and model.
func (all podList) String() string {
	if len(all) == 0 {
		return "no pod has listed a model yet"
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "POD\tMODEL\tSTATE\tENGINE\tREQUESTS\tSLOTS\tSERVED\tFAILED\tREASON")
	for _, p := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%d\t%d\t%d\t%s\n",
			terminalCell(p.ID), terminalCell(p.Model), p.Verdict, terminalCell(p.Engine), p.InFlight, p.Slots, p.Served, p.Failed, terminalCell(p.Why))
	}
	_ = w.Flush() // a strings.Builder cannot fail
	return strings.TrimRight(b.String(), "\n")
}
