package main

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
)

var errNoChanges = errors.New("the daemon at the admin address takes no changes to keys and routes, because it is in no fleet; " +
	"choose a director with --admin")

// changeFlags are the flags of a command that reads or changes the fleet's keys or routes.
type changeFlags struct {
	issuer
	wait time.Duration
	// allowsJobs and zone are set by addTargetFlags.
	allowsJobs bool
	zone       string
}

// addSigning adds the flags of a command that submits changes.
func (f *changeFlags) addSigning(cmd *cobra.Command) {
	f.addIdentityFlags(cmd)
	cmd.Flags().DurationVar(&f.wait, "wait", 10*time.Second, "maximum `time` to wait until all reachable agents have applied the change")
}

// inFleet adapts a function that needs the fleet's changes to cobra's RunE.
func (f *changeFlags) inFleet(do func(c *changer, args []string) error) func(*cobra.Command, []string) error {
	asOperator := withClient(f.daemon, func(cmd *cobra.Command, client *adminclient.Client, args []string) error {
		c, err := f.connectAsOperator(cmd, client)
		if err != nil {
			return badInput{err}
		}
		return c.run(do, args)
	})
	return func(cmd *cobra.Command, args []string) error {
		if _, err := f.requiresFleet(cmd); err != nil {
			return badInput{err}
		}
		if !f.usesCredential(cmd) {
			return asOperator(cmd, args)
		}
		c, err := f.connectAsJob(cmd)
		if err != nil {
			return err
		}
		return c.run(do, args)
	}
}

func (f *changeFlags) connectAsOperator(cmd *cobra.Command, client *adminclient.Client) (*changer, error) {
	c := &changer{changeFlags: f, cmd: cmd, Store: &fleetstore.Store{Client: client, Wait: f.wait}}
	c.Keep = c.keepOrWarn
	if f.as != "" {
		c.KeysFile = scaffold.KeysOf(f.as).APIKeys()
	}
	if member := home.FindMember(); member != "" && home.IsAbsent(c.KeysFile) && !namesAdmin(cmd) {
		if keys := scaffold.Keys(member); home.SameFile(keys.Path(scaffold.AdminTokenFile), f.daemon.TokenFile) {
			c.KeysFile = keys.APIKeys() // the daemon is this joined machine's own
		}
	}
	if makesChanges(cmd) {
		if err := c.loadSigner(); err != nil {
			return nil, err
		}
	}
	sayTarget(cmd, "the fleet, through "+f.daemon.Address)
	return c, nil
}

// run calls do once the fleet is known to be the required one.
func (c *changer) run(do func(c *changer, args []string) error, args []string) (err error) {
	c.Warn = func(text string) { c.cmd.PrintErr(terminalWarnings([]string{text})) }
	if c.zone != "" {
		err = access.CheckZone(c.cmd.Context(), c, c.zone)
	}
	if err == nil && needsSupportedMembers(c.cmd) {
		err = c.checkReleases()
	}
	if err == nil {
		err = do(c, args)
	}
	if adminclient.HasStatus(err, http.StatusNotFound) {
		return errNoChanges
	}
	if errors.As(err, new(access.InputError)) {
		return fmt.Errorf("%s: %w", c.cmd.CommandPath(), err)
	}
	return err
}

// anyRelease is the annotation of a command that no older member may prevent: a revocation, or a recovery. Its result
// still names the agents that have not applied it.
const anyRelease = "any-release"

// needsSupportedMembers reports whether a command, or its dry run, is refused beside a member that is too old.
func needsSupportedMembers(cmd *cobra.Command) bool {
	return cmd.Flag("wait") != nil && cmd.Annotations[anyRelease] == ""
}

// checkReleases returns an error while a member is too old. An agent cannot tell, and takes changes while no director does.
func (c *changer) checkReleases() error {
	if err := c.AwaitMember(c.cmd.Context()); err != nil {
		return err
	}
	warnings, err := access.CheckReleases(c.cmd.Context(), c.Fetch)
	c.cmd.PrintErr(terminalWarnings(warnings))
	if isAgent := adminclient.HasStatus(err, http.StatusNotFound); isAgent {
		return nil
	}
	return err
}

// changer reads and changes the fleet's keys and routes through one member's admin API.
type changer struct {
	*changeFlags
	*fleetstore.Store
	cmd *cobra.Command
}

func (c *changer) keepOrWarn(changes []changeset.Change) {
	if err := fleetstage.Establish(fleetstage.Beside(c.fleet)); err != nil { // members may get copies of this directory
		c.cmd.PrintErrf("warning: %v\n", err)
	}
	if err := c.keepCopy(changes); err != nil {
		c.cmd.PrintErrf("warning: the fleet's directory lacks this change until the next rhumb backup: %v\n", err)
	}
}

func (c *changer) loadSigner() (err error) {
	if c.as == "" {
		return fmt.Errorf("%s: a change needs an operator's certificate, which joining a fleet does not grant; "+
			"run this on the machine that ran rhumb init, or make one there with rhumb keygen operator NAME and pass --as NAME; "+
			"if that machine is lost, see docs/backup.md#losing-the-first-machine", c.cmd.CommandPath())
	}
	c.Signer, err = c.identity()
	if err != nil {
		return fmt.Errorf("--as %s: %w", c.as, err)
	}
	return nil
}

func newChanges() *cobra.Command {
	var f changeFlags
	cmd := &cobra.Command{
		Use: "changes", Short: "Show which agents have applied the changes to keys and routes", Args: cobra.NoArgs,
		Long: `Show whether each agent has applied everything that rhumb keys and rhumb routes
have changed. Agents with equal hashes have the same keys or routes in effect.`,
		Example: "  rhumb changes",
	}
	f.addTargetFlags(cmd)
	cmd.RunE = f.inFleet(func(c *changer, _ []string) error {
		now, err := c.Coverage(cmd.Context())
		if err != nil {
			return err
		}
		return show(cmd, agentDeliveries(access.NewDelivery(now).Agents))
	})
	resign := &cobra.Command{
		Use: "resign", Short: "Sign all current keys and routes again, in your own name", Args: cobra.NoArgs,
		Long: `Sign all current keys, revocations and routes again. Do this before you stop
trusting the CA that issued their signers' certificates. Point --admin at an agent
to recover the changes of former operators that only that agent still has.`,
		Example: "  rhumb changes resign --as alice",
		RunE:    f.inFleet(resignChanges),
	}
	f.addSigning(resign)
	cmd.AddCommand(resign)
	return cmd
}

func resignChanges(c *changer, _ []string) error {
	count, d, err := c.Resign(c.cmd.Context())
	if err != nil {
		return err
	}
	return c.report(fmt.Sprintf("signed %d keys and routes again", count), d)
}

// fleetChange is the output of a command that changed the fleet.
type fleetChange struct {
	Result   string           `json:"result"`
	Delivery *access.Delivery `json:"fleet"`
}

// String describes the change and where it applies.
func (c fleetChange) String() string { return c.Result + "\n" + c.Delivery.String() }

func (c *changer) report(result string, d *access.Delivery) error {
	return errors.Join(show(c.cmd, fleetChange{result, d}), d.Err())
}

// agentDeliveries is the output of rhumb changes.
type agentDeliveries []access.AgentDelivery

// String formats a table with one row per agent.
func (all agentDeliveries) String() string {
	if len(all) == 0 {
		return "no agent has reported yet"
	}
	return textTable("AGENT\tCHANGES\tKEYS\tROUTES\tNOTES", all, func(a access.AgentDelivery) []any {
		var notes []string
		for note, applies := range map[string]bool{
			"silent": !a.Live, "requires no key": a.Open, "not saved": a.Unsaved, fmt.Sprintf("%d unreadable", a.Unusable): a.Unusable > 0,
		} {
			if applies {
				notes = append(notes, note)
			}
		}
		slices.Sort(notes)
		return []any{a.Agent, a.State, fmt.Sprintf("%.8s", a.Keys), fmt.Sprintf("%.8s", a.Routes), strings.Join(notes, ", ")}
	})
}
