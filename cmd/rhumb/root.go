package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// newRoot is the whole tree of commands.
func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:           "rhumb",
		Short:         "Direct inference traffic to the region that answers first",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.PersistentFlags().StringP("output", "o", "text", "`format` of the output: text or json")
	root.AddCommand(newAgent(), newCheck(), newDemo(), newDirector(), newDrill(), newGossip(), newKeygen(), newPod(), newServe(), newVersion(), newWAN(),
		newDrain(), newUndrain(), newWeight(), newPin(), newUnpin(), newFreeze(false), newFreeze(true), newOverrides(), newExplain(), newStatus())
	usage(root)
	return root
}

// usage has all commands say what they want when they are given too much or too little.
func usage(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if check(cmd, args) == nil {
				return nil
			}
			got := strings.Join(append([]string{cmd.CommandPath()}, args...), " ")
			return fmt.Errorf("want %s, got %s", strings.TrimSuffix(cmd.UseLine(), " [flags]"), got)
		}
	}
	for _, sub := range cmd.Commands() {
		usage(sub)
	}
}

// newGroup is a command that only holds others; by itself it is a mistake.
func newGroup(use, short string, commands ...*cobra.Command) *cobra.Command {
	group := &cobra.Command{
		Use: use, Short: short,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return badInput{fmt.Errorf("%s: say which command; see %s --help", cmd.CommandPath(), cmd.CommandPath())}
			}
			return badInput{fmt.Errorf("%s: no such command %q; see %s --help", cmd.CommandPath(), args[0], cmd.CommandPath())}
		},
	}
	group.AddCommand(commands...)
	return group
}
