package main

import (
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func newStatusPods(daemon *adminclient.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use: "pods", Short: "List the pods, and why each is in or out", Args: cobra.NoArgs,
		Long: `List the pods of the fleet, of rhumb serve, or of the agent whose admin API
--admin names. If the agents of a region disagree, the worst verdict is shown.`,
		Example: "  rhumb status pods\n  rhumb status pods --region eu-west --model llama",
		RunE: withClient(daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
			var all adminapi.Verdicts
			if err := getFiltered(cmd, c, "/api/v1/verdicts", url.Values{}, &all); err != nil {
				return err
			}
			cmd.PrintErr(terminalWarnings(all.Warnings))
			return show(cmd, podList(all.Pods))
		}),
	}
	addFilterFlags(cmd, "region", "model")
	return cmd
}

// podList is the output of rhumb status pods.
type podList []adminapi.Pod

// String formats a table with one row per pod and model.
func (all podList) String() string {
	if len(all) == 0 {
		return "no pod was found"
	}
	return textTable("REGION\tPOD\tMODEL\tSTATE\tENGINE\tREQUESTS\tSLOTS\tKV\tSERVED\tFAILED\tREASON", all, func(p adminapi.Pod) []any {
		kv := ""
		if p.KV != nil {
			kv = fmt.Sprintf("%.0f%%", *p.KV*100)
		}
		if p.Ranks > 0 {
			p.Engine += fmt.Sprintf(", %d ranks", p.Ranks)
		}
		var proven *float64
		if p.Unproven {
			proven = new(float64(p.Proven))
		}
		return []any{p.Region, p.ID, p.Model, p.Verdict, p.Engine, p.InFlight, formatSlots(float64(p.Slots), proven), kv, p.Served, p.Failed, p.Why}
	})
}
