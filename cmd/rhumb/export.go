package main

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

func newExport() *cobra.Command {
	var f changeFlags
	cmd := &cobra.Command{
		Use: "export", Short: "Print the policy as a file for rhumb apply", Args: cobra.NoArgs,
		Long: `Print the keys, teams, prices, routes, offered models and rules of the zone, as a
file for rhumb apply. It holds no token, so it does not replace rhumb backup.
Revoked keys are left out, and so is all else that only daemons' files contain.`,
		Example: "  rhumb export > access.yaml",
	}
	f.addTargetFlags(cmd)
	f.addIdentityFlags(cmd)
	cmd.RunE = f.withRecords(func(ctx context.Context, s store, _ []string) error {
		now, err := s.Snapshot(ctx)
		if err != nil {
			return err
		}
		warnings := accessfile.Omissions(now)
		if len(now.InFiles) > 0 {
			warnings = append(warnings, "these rules are left out, because they are in a director's files: "+access.SomeOf(mapSlice(now.InFiles, access.Ref.String)))
		}
		cmd.PrintErr(terminalWarnings(warnings))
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
