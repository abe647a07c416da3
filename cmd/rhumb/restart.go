package main

import (
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/handover"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

func newRestart() *cobra.Command {
	var request daemon.RestartRequest
	cmd := &cobra.Command{
		Use:   "restart",
		Short: "Replace a running rhumb serve without refusing a client",
		Long: `Make a running rhumb serve start its executable again, with the same arguments
and environment. Use it after an upgrade, or for a setting that needs a restart.

The new process takes over the ports, the usage and the limits once it has found
the backends. The old one finishes its requests and exits. If the new one fails
to start, the old one goes on serving, and this command exits with 1.

The process ID changes. systemd is told, if the unit has Type=notify. A gateway
that a terminal or a script has started needs --detach.`,
		Example: "  rhumb restart\n  rhumb restart --detach",
		Args:    cobra.NoArgs,
	}
	admin := addAdminFlags(cmd)
	admin.Timeout = handover.Timeout
	cmd.Flags().BoolVar(&request.Detach, "detach", false, "run the new process in the background, without a supervisor")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return selectRunningGateway(cmd) }
	cmd.RunE = withClient(admin, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		var result restarted
		err := c.Post(cmd.Context(), daemon.RestartPath, request, &result)
		if adminclient.HasStatus(err, http.StatusNotFound) || adminclient.HasStatus(err, http.StatusMethodNotAllowed) {
			return fmt.Errorf("the daemon at %s cannot replace itself, which only rhumb serve can; "+
				"stop and start it, as with systemctl restart", admin.Address)
		} else if err != nil {
			return err
		}
		cmd.PrintErr(formatWarnings(result.Warnings))
		return show(cmd, result)
	})
	return cmd
}

// selectRunningGateway points --admin at the gateway that rhumb keys would choose, if that is one outside any fleet.
func selectRunningGateway(cmd *cobra.Command) error {
	t := findTarget(cmd, home.Selection{})
	if t.Kind != home.Running || t.Admin == "" {
		return nil
	}
	return cmd.Flags().Set("admin", t.Admin)
}

// restarted is the output of rhumb restart.
type restarted handover.Result

// String returns the text form.
func (r restarted) String() string {
	return fmt.Sprintf("Process %d of version %s has replaced process %d of version %s.\nRequests left in the old process: %d",
		r.New.PID, r.New.Version, r.Old.PID, r.Old.Version, r.Requests)
}
