package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

func newRetire() *cobra.Command {
	return newGroup("retire", "Remove a model, a region or a director for good", newRetireModel(), newRetireRegion(), newRetireDirector())
}

// retirement is one run of a rhumb retire command.
type retirement struct {
	issuer
	dir   string         // of rhumb init; empty if the fleet has none
	spec  *scaffold.Spec // as in dir when the command began, or nil
	wait  time.Duration
	caKey string
	certs []string

	cmd    *cobra.Command
	client *adminclient.Client
	seen   adminapi.Overview
	out    retireResult
}

// command returns a subcommand that calls retire with its argument, after it has read the director's overview.
func (r *retirement) command(kind, short, long string, retire func(name string) error) *cobra.Command {
	cmd := &cobra.Command{Use: kind + " NAME", Short: short, Long: long, Args: cobra.ExactArgs(1)}
	r.daemon, r.expiry = addAdminFlags(cmd), override.Longest
	r.addIdentityFlags(cmd)
	cmd.Flags().StringVar(&r.dir, "dir", "", "the fleet's `directory` (default: the one that holds --fleet, or else as for rhumb invite)")
	cmd.Flags().StringVar(&r.reason, "reason", "retired", "`text` for other operators")
	cmd.Flags().BoolVar(&r.force, "force", false, "retire it even if clients would be stranded")
	cmd.RunE = withClient(r.daemon, func(cmd *cobra.Command, c *adminclient.Client, args []string) error {
		r.cmd, r.client = cmd, c
		r.out = retireResult{Kind: kind, Name: args[0], Done: []string{}, Next: []string{}}
		if err := r.refresh(); err != nil {
			return err
		}
		if err := r.findDir(); err != nil {
			return badInput{err}
		}
		err := retire(args[0])
		if len(r.out.Done) > 0 {
			err = errors.Join(err, show(cmd, &r.out))
		}
		return errors.Join(err, conflictError(r.out.conflicts))
	})
	return cmd
}

// refresh reads the director's overview.
func (r *retirement) refresh() error {
	r.seen = adminapi.Overview{}
	if err := r.client.Get(r.cmd.Context(), overviewPath, &r.seen); err != nil {
		return err
	}
	if r.seen.Standalone {
		return badInput{errors.New("rhumb retire needs a fleet's director; a gateway on its own drops a model when no backend lists it")}
	}
	return nil
}

// findDir sets r.dir to the directory that describes the director's fleet, if there is one.
func (r *retirement) findDir() error {
	given := r.dir != ""
	if !given {
		r.dir = home.FleetDir("")
		if keys := cmp.Or(r.fleet, r.as); keys != "" {
			r.dir = string(scaffold.DirOf(keys))
		}
	}
	if !scaffold.Dir(r.dir).HasFleet() && !given {
		r.dir = ""
		return nil
	}
	spec, err := scaffold.Load(r.dir)
	if err != nil {
		return fmt.Errorf("--dir: %w", err)
	}
	if spec.Zone != r.seen.Zone {
		return fmt.Errorf("%s describes the fleet of %s, but the director serves %s; set --dir or --admin", r.dir, spec.Zone, r.seen.Zone)
	}
	r.spec = &spec
	keys := scaffold.Dir(r.dir).Keys()
	r.as, r.fleet = cmp.Or(r.as, keys.Operator()), cmp.Or(r.fleet, keys.FleetCert())
	return nil
}

// checkDescription reports whether the fleet's description has what change removes. It fails if that cannot be removed.
func (r *retirement) checkDescription(change scaffold.Retirement) (found bool, err error) {
	if r.dir == "" {
		return false, nil
	}
	if found, err = change.Check(r.dir); err != nil {
		return false, badInput{err}
	}
	return found, nil
}

// updateDescription applies change to the directory of rhumb init. It returns the step that delivers the new files.
func (r *retirement) updateDescription(change scaffold.Retirement) (deliver string, err error) {
	result, err := change.Apply(r.dir, time.Now())
	if err != nil {
		return "", fmt.Errorf("update %s: %w; correct that and run rhumb init", r.dir, err)
	}
	files := initResult{Result: result, Dir: r.dir, removed: []string{r.out.Name}}
	r.out.done("removed it from %s", files.path(scaffold.StateFile))
	r.out.conflicts = result.Conflicts
	if unused := files.unusedPaths(); len(unused) > 0 {
		r.out.next("delete %s", strings.Join(mapSlice(unused, files.path), " "))
	}
	switch result.Spec.Deploy {
	case scaffold.DeployJoin:
		return "give the machines the change with rhumb invite NAME...", nil
	case scaffold.DeployCopy:
		return "copy the directories in " + files.path("machines") + " to their machines", nil
	default:
		return "deliver the new files in " + files.path("") + "; rhumb init prints the commands", nil
	}
}

// retireResult is the output of rhumb retire.
type retireResult struct {
	Kind string   `json:"kind"`
	Name string   `json:"name"`
	Done []string `json:"done"`
	Next []string `json:"next"` // what is left to the operator
	// Secrets lists what a retired member's machines still hold.
	Secrets []scaffold.Secret `json:"secrets,omitempty"`

	conflicts []string
}

func (r *retireResult) done(format string, args ...any) {
	r.Done = append(r.Done, fmt.Sprintf(format, args...))
}

func (r *retireResult) next(format string, args ...any) {
	r.Next = append(r.Next, fmt.Sprintf(format, args...))
}

// String lists the steps that were taken, and those that remain.
func (r *retireResult) String() string {
	text := fmt.Sprintf("%s %s:\n  %s", r.Kind, r.Name, strings.Join(r.Done, "\n  "))
	if len(r.Next) > 0 {
		text += "\nNext:\n  " + strings.Join(r.Next, "\n  ")
	}
	if len(r.Secrets) > 0 {
		text += "\nIt still holds these secrets. Erase its disks, or replace them as docs/certificates.md describes:"
	}
	for _, s := range r.Secrets {
		text += "\n  " + s.Name + ": " + s.Remedy
	}
	return text
}

func newRetireModel() *cobra.Command {
	var r retirement
	var undo bool
	cmd := r.command("model", "Remove a model from DNS, gateways, checks and the dashboard",
		`Make directors and agents ignore a model, and remove it from the directory of
rhumb init. Refuses if the model had a request in the last minute, or if a host
of the zone or a route of rhumb routes leads to it. An agent keeps it while one
of its own routes does.

The retirement is an override that lasts 31 days. Stop the model's pods and
remove it from agent.models in that time; the dashboard lists the regions that
still have it.`, func(name string) error {
			if undo {
				return r.restoreModel(name)
			}
			return r.retireModel(name)
		})
	cmd.Example = "  rhumb retire model llama-2 --wait 5m"
	cmd.Flags().DurationVar(&r.wait, "wait", 0, "maximum `time` to wait until the model is idle")
	cmd.Flags().BoolVar(&undo, "undo", false, "end the retirement, so that regions that have the model serve it again")
	return cmd
}

func (r *retirement) retireModel(name string) error {
	if _, err := access.CheckReleases(r.cmd.Context(), r.client.Get); err != nil {
		return err
	}
	name, err := r.resolveModel(core.ModelName(name))
	if err != nil {
		return err
	}
	r.out.Name = name
	change := scaffold.RetireModel(name)
	described, err := r.checkDescription(change)
	if err != nil {
		return err
	}
	// A model that is only described has never reached a region. The director rejects any other unknown name.
	if !described || slices.ContainsFunc(r.seen.Models, func(m adminapi.Traffic) bool { return m.Model == name }) {
		var result *overrideResult
		err := adminclient.RetryConflicts(r.cmd.Context(), r.wait, func() (err error) {
			result, err = r.submit(r.cmd, r.client, override.Override{Do: override.Pin, Model: core.ModelName(name), Region: override.Retired})
			return err
		})
		if err != nil {
			return err
		}
		r.out.done("retired it in the fleet")
		r.out.next("change any route in agent.routes that leads to it; until then, that agent goes on serving it")
		r.out.next("stop its pods and remove it from agent.models, or it returns on %s", result.Expires.Local().Format(time.DateOnly))
	}
	if !described {
		return nil
	}
	deliver, err := r.updateDescription(change)
	if err == nil {
		r.out.next("%s", deliver)
	}
	return err
}

// resolveModel returns the model or alias that a name means. Unless forced, it refuses a model to which one of the
// operators' routes sends requests.
func (r *retirement) resolveModel(model core.ModelName) (string, error) {
	table, err := access.ReadNames(r.cmd.Context(), r.client.Get)
	if err != nil {
		return "", err
	}
	if r.force && table.Canonical(model) == model {
		return string(model), nil
	}
	all, err := (&fleetstore.Store{Client: r.client}).Records(r.cmd.Context(), changeset.Route)
	if err != nil {
		return "", err
	}
	if table = table.WithRoutes(all.Routes()); !table.IsAlias(model) {
		model = table.Canonical(model)
	}
	for _, name := range slices.Sorted(maps.Keys(table.Routes())) {
		if route := table.Routes()[name]; !r.force && slices.Contains(usedModels(route), model) {
			return "", fmt.Errorf("retiring %s would strand the clients of the route %s; change that with rhumb routes set or remove, or use --force", model, route.Name)
		}
	}
	return string(model), nil
}

func (r *retirement) restoreModel(name string) error {
	var active override.Standing
	if err := r.client.Get(r.cmd.Context(), overridesPath, &active); err != nil {
		return err
	}
	if pin := active.Pinned(core.ModelName(name)); pin == nil || !pin.Retires() {
		return badInput{fmt.Errorf("the model %s is not retired; see rhumb overrides", name)}
	}
	if _, err := r.submit(r.cmd, r.client, override.Override{Do: override.Pin, Model: core.ModelName(name), Lifts: true}); err != nil {
		return err
	}
	r.out.done("ended its retirement")
	if r.dir != "" {
		r.out.next("if the fleet names its models, add it with rhumb init --model %s", shell.Word(name))
	}
	return nil
}
