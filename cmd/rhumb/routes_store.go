package main

import (
	"context"
	"errors"
	"fmt"
	"os/user"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/routesfile"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/access"
)

// routeStore is where rhumb routes keeps routes: in the fleet, or in a gateway's file.
type routeStore interface {
	routes() (access.Records, error)
	// fetch reads a path of the admin API, or returns errNoGateway.
	fetch(ctx context.Context, path string, out any) error
	// changeRoute is like changer.change, and prints the text that result returns.
	changeRoute(name string, decide func(current *gossip.Change) (record any, err error), result func() string) error
}

var errNoGateway = errors.New("no gateway can be asked")

// withRoutes adapts a function that needs the target's routes to cobra's RunE.
func (f *changeFlags) withRoutes(do func(cmd *cobra.Command, store routeStore, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		s := look(cmd)
		t := s.choose()
		// A member that was set up by hand has no context.
		if t.kind == targetFleet || t.kind == targetFiles && isListening(cmd.Context(), defaultAdminAddr) {
			return f.inFleet(func(c *changer, args []string) error { return do(cmd, c, args) })(cmd, args)
		}
		if t.Routes == "" {
			return badInput{fmt.Errorf("there is no state directory for routes; set $%s", home.Variable)}
		}
		s.warnOfOthers(cmd, t)
		return t.work(cmd, func() error { return do(cmd, routesInFile{t, cmd}, args) })
	}
}

func (c *changer) routes() (access.Records, error) {
	all, _, err := c.List(c.cmd.Context(), gossip.RouteChange)
	return all, err
}

func (c *changer) fetch(ctx context.Context, path string, out any) error {
	return c.Client.Get(ctx, path, out)
}

func (c *changer) changeRoute(name string, decide func(*gossip.Change) (any, error), result func() string) error {
	d, err := c.Change(c.cmd.Context(), gossip.RouteChange, name, decide)
	if err != nil {
		return err
	}
	return c.report(result(), d)
}

// routesInFile holds the routes of a gateway outside any fleet.
type routesInFile struct {
	target
	cmd *cobra.Command
}

func (f routesInFile) routes() (access.Records, error) {
	changes, err := routesfile.Load(f.Routes)
	all := access.Records{}
	for _, c := range changes {
		all[c.Name] = []gossip.Change{c}
	}
	return all, err
}

func (f routesInFile) fetch(ctx context.Context, path string, out any) error {
	if f.Admin == "" {
		return errNoGateway
	}
	c, err := f.client()
	if err != nil {
		return err
	}
	return c.Get(ctx, path, out)
}

func (f routesInFile) changeRoute(name string, decide func(*gossip.Change) (any, error), result func() string) error {
	err := routesfile.Update(f.Routes, gossip.RouteChange, name, func(current *gossip.Change) (gossip.Change, error) {
		next, err := access.Decision(decide).Next(gossip.RouteChange, name, current)
		next.By, next.At = "-", time.Now().UTC().Truncate(time.Second)
		if u, err := user.Current(); err == nil {
			next.By = u.Username
		}
		return next, err
	})
	if err != nil {
		return badInput{fmt.Errorf("%s: %w", f.cmd.CommandPath(), err)}
	}
	out := fileChange{Result: result(), File: f.Routes}
	out.Applied, err = f.apply(f.cmd)
	out.note = f.note(out.Applied)
	return errors.Join(show(f.cmd, out), err)
}

// fileChange is the output of a command that changed the files of a gateway outside any fleet.
type fileChange struct {
	Result  string `json:"result"`
	File    string `json:"routes_file,omitempty"`
	Applied bool   `json:"applied"`

	note string
}

// String describes the change and where it applies.
func (c fileChange) String() string { return c.Result + c.note }
