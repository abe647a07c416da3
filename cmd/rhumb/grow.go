package main

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// This file passes the changes to a gateway on to the fleet that it is growing into; see [backup.Growth].

// findGrownFleet returns the directory of rhumb init for a growth, if this user can read it. given is the value of --dir.
func findGrownFleet(g *backup.Growth, given string) (dir scaffold.Dir, found bool) {
	for _, dir := range []scaffold.Dir{scaffold.Dir(home.FleetDir(given)), scaffold.DirOf(home.StoredContext().Fleet)} {
		if dir.HasFleet() && g.LeadsTo(dir.Keys()) {
			return dir, true
		}
	}
	return "", false
}

// pepperOfGrownFleet returns the pepper with which a growing gateway must hash its first key, or nil.
func pepperOfGrownFleet(t target) []byte {
	g, _ := backup.FindGrowth(home.Searched()...) // carryChanges reports the error
	if g == nil || g.Gateway.Pepper != t.Pepper {
		return nil
	}
	dir, found := findGrownFleet(g, "")
	if !found {
		return nil
	}
	pepper, _ := os.ReadFile(dir.Keys().Pepper()) // likewise
	return pepper
}

// carryChanges gives the fleet what has changed on this machine's growing gateway, if there is one. It only warns if a later
// rhumb run can make up for a failure. given is the value of --dir.
func carryChanges(cmd *cobra.Command, given string) error {
	g, err := backup.FindGrowth(home.Searched()...)
	if g == nil {
		return err
	}
	err = carry(cmd, g, given)
	if err != nil && !g.Started {
		cmd.PrintErrf("warning: %v\n", err)
		return nil
	}
	return err
}

func carry(cmd *cobra.Command, g *backup.Growth, given string) error {
	changes, err := g.Uncarried(time.Now())
	if err == nil && len(changes) == 0 {
		return nil
	}
	dir, found := findGrownFleet(g, given)
	if err == nil && !found {
		err = fmt.Errorf("this user cannot sign them, such as that to the %s %s", changes[0].Kind, changes[0].Name)
	}
	if err == nil {
		err = g.Carry(dir, func(all []changeset.Change) (*changeset.Batch, error) { return signSeed(string(dir), all) }, time.Now())
	}
	if err != nil {
		return fmt.Errorf("the new fleet lacks changes to rhumb %s: %w; run rhumb init again, without flags and as the user who first did, "+
			"or delete %s to leave them out", g.Command, err, g.File())
	}
	return deliverCarried(cmd, g, dir)
}

// deliverCarried sends the carried changes to the fleet if it runs here already, and says where they are.
func deliverCarried(cmd *cobra.Command, g *backup.Growth, dir scaffold.Dir) error {
	spec, err := scaffold.Load(string(dir))
	note := "The new fleet gets the changes too, when rhumb run starts here."
	if err == nil && spec.Deploy != scaffold.DeployJoin {
		_, err = scaffold.Run(string(dir), scaffold.Change{}, time.Now())
		note = fmt.Sprintf("The new fleet gets the keys when you deploy %s, and the other changes from rhumb backup FILE and rhumb restore FILE.", dir)
	}
	if err != nil {
		return fmt.Errorf("update %s: %w", dir, err)
	}
	if stored := home.StoredContext(); g.Started && len(stored.Admin) > 0 && isListening(cmd.Context(), stored.Admin[0]) {
		d, err := sendCarried(cmd, g, dir, stored)
		if err != nil {
			return fmt.Errorf("the fleet gets the changes only when rhumb run restarts here: %w", err)
		}
		cmd.PrintErrln("The new fleet has the changes too: " + d.String())
		return d.Err()
	}
	cmd.PrintErrln(note)
	return nil
}

func sendCarried(cmd *cobra.Command, g *backup.Growth, dir scaffold.Dir, stored home.Context) (*access.Delivery, error) {
	client, err := adminclient.New(adminclient.Options{Address: stored.Admin[0], TokenFile: stored.TokenFile, CAFile: stored.CAFile})
	if err != nil {
		return nil, err
	}
	signer, err := (&issuer{as: dir.Keys().Operator()}).identity()
	if err != nil {
		return nil, err
	}
	fleet := fleetstore.Store{Client: client, Signer: signer, Wait: 10 * time.Second}
	return fleet.Merge(cmd.Context(), mapSlice(g.Changes(), func(c changeset.Change) changeset.Change { return backup.Restorable(c, signer.Cert.NotBefore) }))
}

// takeOverGateway gives the member in dir the changes and the usage of the gateway that it replaces, if any. The caller must
// call started once the member's daemons are ready to run.
func takeOverGateway(cmd *cobra.Command, dir string) (started func() error, err error) {
	g, err := backup.FindGrowth(home.StateOfMember(dir))
	if err != nil {
		return nil, err
	}
	started = func() error { return nil }
	if g != nil && g.LeadsTo(scaffold.Keys(dir)) {
		if err := carry(cmd, g, ""); err != nil && !g.Started {
			return nil, err
		} else if err != nil { // a member that has served must be able to restart
			cmd.PrintErrf("warning: %v\n", err)
		}
		if err := backup.AddToMember(dir, g.Signed); err != nil {
			return nil, fmt.Errorf("take over the changes to rhumb %s: %w", g.Command, err)
		}
		started = g.MemberStarted
	}
	return started, home.TakeOverUsage(cmd.ErrOrStderr(), dir)
}
