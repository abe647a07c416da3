package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/wakeup"
)

const (
	changesPath  = "/api/v1/changes"
	restorePath  = "/api/v1/changes/restore"
	coveragePath = "/api/v1/coverage"

	// conflictWait is how long a command retries while a member is starting, or while other operators change the same record.
	conflictWait = 10 * time.Second
	// maxSubmission is the size in bytes of the changes in one request. With signatures and in base64, they stay below the
	// admin API's limit.
	maxSubmission = 32 << 10
)

var errNoChanges = errors.New("the daemon at the admin address takes no changes to keys and routes, because it is in no fleet " +
	"or its release is older; choose an upgraded director with --admin")

// changeFlags are the flags of a command that reads or changes the fleet's keys or routes.
type changeFlags struct {
	issuer
	wait time.Duration
}

// addSigning adds the flags of a command that submits changes.
func (f *changeFlags) addSigning(cmd *cobra.Command) {
	f.addIdentityFlags(cmd)
	cmd.Flags().DurationVar(&f.wait, "wait", 10*time.Second, "maximum `time` to wait until all reachable agents have applied the change")
}

// inFleet adapts a function that needs the fleet's changes to cobra's RunE.
func (f *changeFlags) inFleet(do func(c *changer, args []string) error) func(*cobra.Command, []string) error {
	return withClient(f.daemon, func(cmd *cobra.Command, client *adminclient.Client, args []string) error {
		c := &changer{changeFlags: f, cmd: cmd, client: client}
		if signs := cmd.Flag("wait") != nil; signs {
			if err := c.loadSigner(); err != nil {
				return badInput{err}
			}
		}
		sayTarget(cmd, "the fleet, through "+f.daemon.Address)
		err := do(c, args)
		if hasStatus(err, http.StatusNotFound) {
			return errNoChanges
		}
		return err
	})
}

// changer reads and changes the fleet's keys and routes through one member's admin API.
type changer struct {
	*changeFlags
	cmd    *cobra.Command
	client *adminclient.Client
	signer *fleet.Identity // nil in a command that only reads
}

func (c *changer) loadSigner() (err error) {
	if c.as == "" {
		return fmt.Errorf("%s: a change needs an operator's certificate, which joining a fleet does not grant; "+
			"run this on the machine that ran rhumb init, or make one there with rhumb keygen operator NAME and pass --as NAME", c.cmd.CommandPath())
	}
	if c.signer, err = c.identity(); err != nil {
		return fmt.Errorf("--as %s: %w", c.as, err)
	}
	return nil
}

func (c *changer) get(query url.Values) (list operator.Changes, err error) {
	err = retryConflicts(c.cmd.Context(), conflictWait, func() error { return c.client.Get(c.cmd.Context(), changesPath+"?"+query.Encode(), &list) })
	return list, err
}

// records holds the current changes of each record by name, the prevailing one first.
type records map[string][]gossip.Change

// list returns all records of a kind, and the name of the member that holds them.
func (c *changer) list(kind string) (all records, member string, err error) {
	all = records{}
	for page := 0; ; {
		list, err := c.get(url.Values{"kind": {kind}, "page": {strconv.Itoa(page)}})
		if err != nil {
			return nil, "", err
		}
		for _, change := range list.Changes {
			all[change.Name] = append(all[change.Name], change)
		}
		if list.Next <= page {
			return all, list.Member, nil
		}
		page = list.Next
	}
}

// listAll is like list for all kinds.
func (c *changer) listAll() (all [][]gossip.Change, member string, err error) {
	for _, kind := range []string{gossip.KeyChange, gossip.RouteChange, gossip.GraceChange} {
		ofKind, from, err := c.list(kind)
		if kind == gossip.GraceChange && hasStatus(err, http.StatusBadRequest) {
			break // a member of release 0.3.0
		} else if err != nil {
			return nil, "", err
		}
		all, member = slices.AppendSeq(all, maps.Values(ofKind)), from
	}
	return all, member, nil
}

// change replaces one record and waits for the agents. decide gets the prevailing change, or nil if there is none, and
// returns the new record, or nil to remove it. It is called again if another operator was faster.
func (c *changer) change(kind, name string, decide func(current *gossip.Change) (record any, err error)) (*delivery, error) {
	var accepted operator.Coverage
	err := retryConflicts(c.cmd.Context(), conflictWait, func() error {
		list, err := c.get(url.Values{"kind": {kind}, "name": {name}})
		if err != nil {
			return err
		}
		var current *gossip.Change
		if len(list.Changes) > 0 {
			current = &list.Changes[0]
		}
		next, err := decideChange(kind, name, current, decide)
		if err != nil {
			return badInput{fmt.Errorf("%s: %w", c.cmd.CommandPath(), err)}
		}
		next.Follow(list.Changes, list.Member, time.Now())
		accepted, err = c.submit(changesPath, next)
		return err
	})
	if err != nil {
		return nil, err
	}
	return c.await(accepted), nil
}

func decideChange(kind, name string, current *gossip.Change, decide func(*gossip.Change) (record any, err error)) (gossip.Change, error) {
	record, err := decide(current)
	next := gossip.Change{Kind: kind, Name: name, Remove: record == nil}
	if err == nil && record != nil {
		err = next.SetRecord(record)
	}
	return next, err
}

// current returns the prevailing change of a record, or nil if there is none.
func (c *changer) current(kind, name string) (*gossip.Change, error) {
	list, err := c.get(url.Values{"kind": {kind}, "name": {name}})
	if len(list.Changes) == 0 {
		return nil, err
	}
	return &list.Changes[0], err
}

func (c *changer) submit(path string, changes ...gossip.Change) (accepted operator.Coverage, err error) {
	batch, err := gossip.SignChanges(c.signer, changes...)
	if err != nil {
		return accepted, badInput{fmt.Errorf("%s: %w", c.cmd.CommandPath(), err)}
	}
	if err = c.client.Post(c.cmd.Context(), path, batch, &accepted); err != nil || path != changesPath {
		return accepted, err
	}
	if err := c.keepCopy(changes); err != nil {
		c.cmd.PrintErrf("warning: the fleet's directory lacks this change until the next rhumb backup: %v\n", err)
	}
	return accepted, nil
}

// submitAll submits any number of changes, and waits for the agents.
func (c *changer) submitAll(changes []gossip.Change) (*delivery, error) {
	accepted, err := c.submitInParts(changesPath, changes)
	if err != nil {
		return nil, err
	}
	return c.await(accepted), nil
}

func (c *changer) submitInParts(path string, changes []gossip.Change) (accepted operator.Coverage, err error) {
	if err := c.client.Get(c.cmd.Context(), coveragePath, &accepted); err != nil {
		return accepted, err
	}
	for done := 0; done < len(changes); {
		end := done + fitting(changes[done:])
		if accepted, err = c.submit(path, changes[done:end]...); err != nil {
			return accepted, fmt.Errorf("after %d of %d changes: %w", done, len(changes), err)
		}
		done = end
	}
	return accepted, nil
}

// fitting returns how many of the first changes go into one request, which is at least one.
func fitting(changes []gossip.Change) int {
	const signature = 160 // with the operator's name
	size := 0
	for i := range changes {
		text, _ := json.Marshal(&changes[i]) // signing reports an error
		if size += len(text) + signature; size > maxSubmission && i > 0 {
			return i
		}
	}
	return len(changes)
}

// await polls until every reachable agent has applied the changes that a member has just accepted, or --wait is over.
// It returns no error, because the changes stand whatever happens to that member.
func (c *changer) await(accepted operator.Coverage) *delivery {
	const poll = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(c.cmd.Context(), c.wait)
	defer cancel()
	d := newDelivery(accepted)
	for len(d.pending()) > 0 {
		if !wakeup.Sleep(ctx, poll) {
			d.overdue = c.wait > 0
			return d
		}
		var latest operator.Coverage
		if c.client.Get(ctx, coveragePath, &latest) == nil {
			d.update(latest)
		}
	}
	return d
}

func newChanges() *cobra.Command {
	var f changeFlags
	cmd := &cobra.Command{
		Use: "changes", Short: "Show which agents have applied the changes to keys and routes", Args: cobra.NoArgs,
		Long: `Show whether each agent has applied everything that rhumb keys and rhumb routes
have changed. Agents with equal hashes have the same keys or routes in effect.`,
		Example: "  rhumb changes",
	}
	f.daemon = addAdminFlags(cmd)
	cmd.RunE = f.inFleet(func(c *changer, _ []string) error {
		var now operator.Coverage
		if err := c.client.Get(cmd.Context(), coveragePath, &now); err != nil {
			return err
		}
		return show(cmd, agentDeliveries(newDelivery(now).Agents))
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
	all, member, err := c.listAll()
	if err != nil {
		return err
	}
	changes := mapSlice(all, func(current []gossip.Change) gossip.Change {
		again := current[0]
		again.Follow(current, member, time.Now())
		return again
	})
	d, err := c.submitAll(changes)
	if err != nil {
		return err
	}
	return c.report(fmt.Sprintf("signed %d keys and routes again", len(changes)), d)
}

// fleetChange is the output of a command that changed the fleet.
type fleetChange struct {
	Result   string    `json:"result"`
	Delivery *delivery `json:"fleet"`
}

// String describes the change and where it applies.
func (c fleetChange) String() string { return c.Result + "\n" + c.Delivery.String() }

func (c *changer) report(result string, d *delivery) error {
	return errors.Join(show(c.cmd, fleetChange{result, d}), d.err())
}
