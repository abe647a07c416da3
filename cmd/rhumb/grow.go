package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// This file covers the time from rhumb init until a member replaces the lone gateway, which has no gossip to reach the rest
// of its fleet.

// findOwnFleet returns the directory of rhumb init for a lone gateway's fleet, if this user can read one.
func findOwnFleet(file changefile.File) (dir scaffold.Dir, found bool) {
	for _, dir := range []scaffold.Dir{scaffold.Dir(home.FleetDir("")), scaffold.DirOf(home.StoredContext().Fleet)} {
		if dir.HasFleet() && file.IsOf(dir.Keys()) {
			return dir, true
		}
	}
	return "", false
}

// storeOf returns the store of a lone gateway. Call it before taking the rights of the gateway's owner.
func storeOf(i *home.Installation) changefile.File {
	file := i.Store()
	if dir, found := findOwnFleet(file); found {
		return file.WithOperatorOf(dir.Keys(), time.Now())
	}
	return file
}

// shareChanges gives a lone gateway's new changes to its fleet's directory, and to a member that runs beside it.
func shareChanges(cmd *cobra.Command, file changefile.File, changes []changeset.Change) error {
	if len(changes) == 0 {
		return nil
	}
	if dir, found := findOwnFleet(file); found {
		if err := updateFleetDir(cmd, dir, changes); err != nil {
			return fmt.Errorf("the change is saved, but %s lacks it: %w", dir, err)
		}
	}
	stored := home.StoredContext()
	isOwn := file.IsOf(scaffold.KeysOf(stored.Fleet)) || file.IsOf(scaffold.Keys(home.FindMember()))
	if !stored.IsFleet() || !isOwn || !isListening(cmd.Context(), stored.Admin[0]) {
		return nil
	}
	if err := sendToMember(cmd, file, stored, changes); err != nil {
		return fmt.Errorf("the change is saved, but the other members get it only when rhumb run restarts here: %w", err)
	}
	return nil
}

func updateFleetDir(cmd *cobra.Command, dir scaffold.Dir, changes []changeset.Change) error {
	if err := backup.AppendChanges(dir.Keys().Changes(), changes); err != nil {
		return err
	}
	spec, err := scaffold.Load(string(dir))
	if err != nil {
		return err
	}
	if spec.Deploy == scaffold.DeployJoin {
		cmd.PrintErrln("The new fleet gets the changes too, when rhumb run starts here.")
	} else {
		cmd.PrintErrln("The new fleet gets the changes from " + sendByRestore + ".")
	}
	return backup.PrepareDeployment(dir, changes, time.Now())
}

// sendByRestore says how a fleet that is deployed without invitations gets the changes in its directory.
const sendByRestore = "rhumb backup FILE and rhumb restore FILE, both with --admin, once it runs"

func sendToMember(cmd *cobra.Command, file changefile.File, stored home.Context, changes []changeset.Change) error {
	client, err := adminclient.New(adminclient.Options{Address: stored.Admin[0], TokenFile: stored.TokenFile, CAFile: stored.CAFile})
	if err != nil {
		return err
	}
	signer, err := file.Signer(time.Now())
	if err != nil {
		return err
	}
	d, err := (&fleetstore.Store{Client: client, Signer: signer, Wait: 10 * time.Second}).Merge(cmd.Context(), changes)
	if err != nil {
		return err
	}
	cmd.PrintErrln("The new fleet has the changes too: " + d.String())
	return d.Err()
}

// takeOverGateway gives the member in dir the changes and the usage of the gateway that it replaces, if any. The caller must
// call started once the member's daemons are ready to run.
func takeOverGateway(cmd *cobra.Command, dir string) (started func() error, err error) {
	started = func() error { return nil }
	gateway := home.LastIn(home.StateOfMember(dir))
	if file := storeOf(gateway); file.IsOf(scaffold.Keys(dir)) && !file.HasGrown() {
		var changes *changeset.Batch
		err = gateway.AsOwner(func() (err error) {
			changes, err = file.Bequest(time.Now())
			return err
		})
		if err == nil {
			err = backup.AddToMember(dir, changes)
		}
		if err != nil {
			return nil, fmt.Errorf("take over the changes to rhumb %s: %w", gateway.Command, err)
		}
		if gateway.Kind != home.Running {
			started = func() error { return gateway.AsOwner(file.Retire) }
		}
	}
	return started, home.TakeOverUsage(cmd.ErrOrStderr(), dir)
}
