package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/credential"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// This file has what an unattended job needs of the commands that manage access: a credential, and a required target.

const zoneFlag, zoneVariable = "zone", "RHUMB_ZONE"

// addTargetFlags adds the flags that select the gateway or fleet of a command that a job may run.
func (f *changeFlags) addTargetFlags(cmd *cobra.Command) {
	f.daemon = addAdminFlags(cmd)
	f.allowsJobs = true
	stringFromEnv(cmd.PersistentFlags(), &f.zone, zoneFlag, zoneVariable, "", "fail unless the target is the fleet with this DNS `name`")
}

// usesCredential reports whether the command acts as a job. Flags that select another target take precedence. A variable that is
// set but empty counts, because that is how CI systems pass a secret that they lack.
func (f *changeFlags) usesCredential(cmd *cobra.Command) bool {
	_, isSet := os.LookupEnv(credential.Variable)
	return f.allowsJobs && isSet && !cmd.Flags().Changed("as") && !cmd.Flags().Changed("admin") && !cmd.Flags().Changed("keys")
}

// requiresFleet reports whether the command must not work on a gateway or on files.
func (f *changeFlags) requiresFleet(cmd *cobra.Command) (bool, error) {
	switch {
	case f.zone == "" && cmd.Flags().Changed(zoneFlag):
		return false, errors.New("--zone is empty; give the fleet's DNS name")
	case f.zone == "":
		return f.usesCredential(cmd), nil
	case cmd.Flags().Changed("keys"):
		return false, errors.New("--keys selects a file, and --zone a fleet; give only one")
	case !f.usesCredential(cmd) && !namesAdmin(cmd) && !home.StoredContext().IsFleet():
		return false, fmt.Errorf("nothing leads to the fleet %s; set $%s, or pass --admin", f.zone, credential.Variable)
	default:
		return true, nil
	}
}

// connectAsJob returns the fleet of the credential in the environment.
func (f *changeFlags) connectAsJob(cmd *cobra.Command) (*changer, error) {
	now := time.Now()
	job, err := credential.Parse(os.Getenv(credential.Variable), now)
	if err != nil {
		return nil, badInput{fmt.Errorf("$%s: %w", credential.Variable, err)}
	}
	cert := job.Identity.Cert
	if makesChanges(cmd) && cert.Role != fleet.RoleAccessEditor {
		return nil, badInput{fmt.Errorf("the credential %s is read-only; it can export, list and make dry runs", cert.Name)}
	}
	if fleet.RenewalDue(cert.NotBefore, cert.NotAfter, now) {
		cmd.PrintErrf("warning: the credential %s expires at %s; make another with rhumb keygen credential\n", cert.Name, formatExpiry(cert.NotAfter))
	}
	client, address, err := job.Connect(cmd.Context(), cmp.Or(f.zone, job.Zone))
	if err != nil {
		return nil, err
	}
	sayTarget(cmd, fmt.Sprintf("the fleet, through %s, as %s", address, cert.Name))
	c := &changer{changeFlags: f, cmd: cmd, Store: &fleetstore.Store{Client: client, Wait: f.wait}}
	if makesChanges(cmd) {
		c.Signer = job.Identity
	}
	return c, nil
}

// noteIgnoredCredential tells a job whose command has failed that its credential does not cover the command.
func noteIgnoredCredential(cmd *cobra.Command, stderr io.Writer) {
	zone := cmd.Flag(zoneFlag)
	allowsJobs := zone != nil && slices.Contains(zone.Annotations[envAnnotation], zoneVariable)
	if os.Getenv(credential.Variable) != "" && !allowsJobs {
		fmt.Fprintf(stderr, "$%s does not apply to %s; it is only for keys, teams, prices and routes\n", credential.Variable, cmd.CommandPath())
	}
}

// makesChanges reports whether a command signs changes, as opposed to only reading.
func makesChanges(cmd *cobra.Command) bool {
	dryRun, _ := cmd.Flags().GetBool("dry-run") // most commands lack the flag
	return cmd.Flag("wait") != nil && !dryRun
}
