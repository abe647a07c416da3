package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

func newRun() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run [DIRECTORY]",
		Short: "Run this machine's agent and director",
		Long: `Run the daemons that agent.yaml and director.yaml in DIRECTORY configure, in one
process. The default is the directory that rhumb join wrote. With both, the
gateway's port also serves the director's redirector, under the name route.ZONE.

Put your own settings in agent.own.yaml and director.own.yaml there.

Signals and reloads work as for rhumb agent and rhumb director. RHUMB_AGENT_
variables apply to the agent, RHUMB_DIRECTOR_ ones to the director, and others to
both.`,
		Example: "  rhumb run\n  rhumb run /etc/rhumb",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := home.MemberDir()
			err = cmp.Or(err, home.CheckNoService())
			if len(args) > 0 {
				dir, err = args[0], nil
			}
			if err != nil {
				return badInput{err}
			}
			started, err := takeOverGateway(cmd, dir)
			if err != nil {
				return err
			}
			return runMember(cmd, dir, started)
		},
	}
	addRequireKeys(cmd)
	return cmd
}

// runMember starts neither daemon unless both can bind their ports, and stops both if one fails. It calls started once they can.
func runMember(cmd *cobra.Command, dir string, started func() error) error {
	queueStreams(cmd)
	limitHeapGrowth()
	var daemons []func(context.Context) error
	isMissing := func(file string) bool {
		_, err := os.Stat(file)
		return errors.Is(err, fs.ErrNotExist)
	}
	prepareDirector, prepareAgent := daemon.SharedPort(keyRule(cmd), !isMissing(filepath.Join(dir, "agent.yaml")))
	for _, d := range []struct {
		name    string
		prepare daemon.PrepareFunc
	}{{"director", prepareDirector}, {"agent", prepareAgent}} {
		file := filepath.Join(dir, d.name+".yaml")
		if isMissing(file) {
			continue
		}
		serve, err := d.prepare(cmd.ErrOrStderr(), file, config.Source{Environ: home.EnvironOf(d.name)})
		if errors.Is(err, syscall.EACCES) {
			return badInput{fmt.Errorf("%w; ports below 1024 need root or the capability CAP_NET_BIND_SERVICE", err)}
		} else if err != nil {
			return badInput{err}
		}
		daemons = append(daemons, serve)
	}
	if len(daemons) == 0 {
		return badInput{fmt.Errorf("%s has no agent.yaml or director.yaml; run rhumb join first, as this user", dir)}
	}
	if err := started(); err != nil {
		cmd.PrintErrf("warning: %v\n", err)
	}
	return runNested(cmd.Context(), daemons)
}

// runNested runs all daemons, and stops each only after the next has ended. A director thus gets its agent's final count.
func runNested(ctx context.Context, daemons []func(context.Context) error) error {
	g, next := errgroup.WithContext(ctx)
	for _, serve := range slices.Backward(daemons) {
		own := next
		running, ended := context.WithCancel(context.WithoutCancel(ctx))
		g.Go(func() error {
			defer ended()
			return serve(own)
		})
		next = running //nolint:fatcontext // each derives from ctx, not from the previous one
	}
	return g.Wait()
}
