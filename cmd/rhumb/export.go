package main

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

func newExport() *cobra.Command {
	var f changeFlags
	cmd := &cobra.Command{
		Use: "export", Short: "Print keys, teams, prices and routes as a file for rhumb apply", Args: cobra.NoArgs,
		Long: `Print the keys, teams, prices and routes that exist, as a file for rhumb apply.
It holds no token, so it does not replace rhumb backup. Revoked keys and the
routes in agent.routes are left out.`,
		Example: "  rhumb export > access.yaml",
	}
	f.addTargetFlags(cmd)
	f.addIdentityFlags(cmd)
	cmd.RunE = f.withRecords(func(ctx context.Context, s store, _ []string) error {
		now, err := s.Snapshot(ctx)
		if err != nil {
			return err
		}
		cmd.PrintErr(terminalWarnings(accessfile.Omissions(now)))
		return show(cmd, exported(accessfile.Format(now.State)))
	})
	return cmd
}

// exported is the output of rhumb export.
type exported string

// String returns the file as YAML.
func (e exported) String() string { return strings.TrimSuffix(string(e), "\n") }

// MarshalJSON returns the same file as JSON, which rhumb apply reads too.
func (e exported) MarshalJSON() ([]byte, error) {
	values, err := strict.Values(string(e))
	if err != nil {
		return nil, err
	}
	return json.Marshal(values)
}
