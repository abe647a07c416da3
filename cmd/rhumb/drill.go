package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/simulations/drills"
)

func newDrill() *cobra.Command {
	return newGroup("drill", "Prove a failover before it is needed, in virtual time",
		newDrillRun(), newDrillFuzz(), newDrillList(), newDrillShow(), newDrillCheck(), newDrillPolicies(), newDrillFailover())
}

func newDrillList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the drills that the binary carries", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return show(cmd, lines(drills.Names())) },
	}
}

func newDrillShow() *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Print a drill's file, to begin an own one with", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			source, err := drills.Source(args[0])
			if err != nil {
				return badInput{err}
			}
			_, err = cmd.OutOrStdout().Write(source)
			return err
		},
	}
}

func newDrillCheck() *cobra.Command {
	return &cobra.Command{
		Use: "check FILE...", Short: "Say what is wrong with drill files, or that nothing is", Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			_, err := loadDrills(args)
			return err
		},
	}
}

// lines are printed one below the other, and as a list in JSON.
type lines []string

// String implements fmt.Stringer.
func (l lines) String() string { return strings.Join(l, "\n") }
