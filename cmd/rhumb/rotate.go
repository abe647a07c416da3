package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

const keyringsPath = "/api/v1/gossip/keyrings"

// secretWait is the default of --wait with --key-file. A kubelet takes up to about two minutes to
// update a mounted Secret.
const secretWait = 5 * time.Minute

// rotation is one run of rhumb gossip key rotate.
type rotation struct {
	cmd            *cobra.Command
	client         *adminclient.Client
	keyFile, apply string
	wait           time.Duration
}

func newGossipRotate(daemon *adminclient.Options) *cobra.Command {
	var r rotation
	cmd := &cobra.Command{Use: "rotate", Short: "Rotate the gossip key: add a new key, use it and remove the others", Args: cobra.NoArgs,
		Long: `Add a new gossip key, switch to it once all members have it, and remove the
other keys once they are unused. Stops before any step that would cut off a
member, and is safe to rerun.

Members normally write the new key to their own key files. If one cannot, as with
a Kubernetes Secret, the command refuses unless --key-file names your copy of the
file. It then rewrites that copy three times. After each change it runs --apply,
or asks you to deliver the file, and waits until every member has read it.`,
		Example: "  rhumb gossip key rotate --key-file keys/gossip.key --apply ./update-secrets"}
	cmd.RunE = withClient(daemon, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		r.cmd, r.client = cmd, c
		rotate := r.throughGossip
		switch {
		case r.keyFile != "":
			if rotate = r.throughFile; !cmd.Flags().Changed("wait") {
				r.wait = secretWait
			}
		case r.apply != "":
			return badInput{errors.New("--apply needs --key-file, the file that the command delivers")}
		}
		id, err := rotate()
		if err != nil {
			return err
		}
		return show(cmd, changedKey{id})
	})
	cmd.Flags().DurationVar(&r.wait, "wait", time.Minute, "maximum `time` to wait until each step is safe for all members; 5m with --key-file")
	cmd.Flags().StringVar(&r.keyFile, "key-file", "", "your copy of the gossip key `file`, if members cannot write theirs")
	cmd.Flags().StringVar(&r.apply, "apply", "", "shell `command` that copies --key-file to the members")
	return cmd
}

// members returns the live members for which match returns true.
func (r *rotation) members(match func(operator.Keyring) bool) (names []string, err error) {
	var all []operator.Keyring
	err = r.client.Get(r.cmd.Context(), keyringsPath, &all)
	for _, k := range all {
		if match(k) {
			names = append(names, k.Member)
		}
	}
	return names, err
}

// change asks the director to use or remove a key, and retries until that is safe for all members.
func (r *rotation) change(id, what string) error {
	return adminclient.RetryConflicts(r.cmd.Context(), r.wait, func() error {
		return r.client.Post(r.cmd.Context(), keysPath+"/"+id+"/"+what, operator.Change{}, &changedKey{})
	})
}

// removeOthers removes every key but the given one from all members.
func (r *rotation) removeOthers(keep string) error {
	var all gossipKeys
	if err := r.client.Get(r.cmd.Context(), keysPath, &all); err != nil {
		return err
	}
	for _, k := range all {
		if k.ID == keep {
			continue
		}
		if err := r.change(k.ID, "remove"); err != nil {
			return err
		}
	}
	return nil
}

// throughGossip rotates the key of a fleet whose members write their own key files, and returns the
// new key's ID.
func (r *rotation) throughGossip() (string, error) {
	const remedy = "rotate with --key-file and --apply instead"
	readOnly, err := r.members(func(k operator.Keyring) bool { return k.ReadOnly })
	oldDirector := adminclient.HasStatus(err, http.StatusNotFound) // it does not report key files
	if err != nil && !oldDirector {
		return "", err
	}
	if len(readOnly) > 0 {
		return "", fmt.Errorf("nothing was changed, because these members cannot write their gossip.key_file and would lose the new key at a restart: %s; %s", strings.Join(readOnly, ", "), remedy)
	}
	var added changedKey
	if err := r.client.Post(r.cmd.Context(), keysPath, operator.Change{}, &added); err != nil {
		return "", err
	}
	if !oldDirector {
		// A write can fail although the file looked writable.
		err := awaitMembers(r.cmd, r.wait, "saved the new key", func() ([]string, error) {
			return r.members(func(k operator.Keyring) bool { return !slices.Contains(k.File, added.ID) })
		})
		if err != nil {
			return "", errors.Join(fmt.Errorf("%w; the fleet keeps its current key; if their key files are read-only, %s", err, remedy), r.change(added.ID, "remove"))
		}
	}
	if err := r.change(added.ID, "use"); err != nil {
		return "", err
	}
	return added.ID, r.removeOthers(added.ID)
}

// throughFile rotates the key by changing the key file three times, and returns the new key's ID. A
// member that restarts with the file of one step can gossip with members at the previous or next step.
func (r *rotation) throughFile() (string, error) {
	file, err := config.ReadRing(r.keyFile)
	if err != nil {
		return "", badInput{fmt.Errorf("--key-file: %w", err)}
	}
	strangers, err := r.members(func(k operator.Keyring) bool {
		return len(k.Installed) > 0 && !slices.ContainsFunc(file, func(s ring.Secret) bool { return s.String() == k.Installed[0] })
	})
	if err != nil {
		return "", err
	}
	if len(strangers) > 0 {
		return "", badInput{fmt.Errorf("--key-file %s lacks the key that these members encrypt with: %s; use a copy of their gossip.key_file", r.keyFile, strings.Join(strangers, ", "))}
	}
	// The new key stays in a file of its own until the end. A rerun could not otherwise tell which of
	// the two keys in the key file is the new one.
	pending := r.keyFile + ".next"
	next, err := loadOrCreateKey(pending)
	if err != nil {
		return "", badInput{err}
	}
	keepFromGit(r.cmd, pending)
	if _, listed := file.Find(next.ID()); !listed {
		if file, err = file.Add(next); err != nil {
			return "", badInput{fmt.Errorf("--key-file %s: %w; remove the unused keys from it", r.keyFile, err)}
		}
	}
	if err := r.runSteps(file, next); err != nil {
		return "", fmt.Errorf("%w; run the command again to continue the rotation", err)
	}
	return next.String(), os.Remove(pending)
}

// runSteps performs the three steps of throughFile. file already lists next.
func (r *rotation) runSteps(file ring.Ring, next ring.Secret) error {
	id := next.String()
	if err := r.deliver("1 of 3, add the new key", file, func(has []string) bool { return slices.Contains(has, id) }); err != nil {
		return err
	}
	if err := r.change(id, "use"); err != nil {
		return err
	}
	if err := r.deliver("2 of 3, put the new key first", file.Use(next.ID()), func(has []string) bool { return slices.Index(has, id) == 0 }); err != nil {
		return err
	}
	if err := r.removeOthers(id); err != nil {
		return err
	}
	return r.deliver("3 of 3, remove the old key", ring.Ring{next}, func(has []string) bool { return slices.Equal(has, []string{id}) })
}

// deliver writes keys to the key file, runs --apply, and waits until arrived returns true for the key
// IDs in each member's own file.
func (r *rotation) deliver(step string, keys ring.Ring, arrived func(has []string) bool) error {
	if err := atomicfile.Replace(r.keyFile, []byte(keys.Text())); err != nil {
		return fmt.Errorf("--key-file: %w", err)
	}
	action := "copy it to every member now"
	if r.apply != "" {
		action = "running --apply"
	}
	fmt.Fprintf(r.cmd.ErrOrStderr(), "step %s: wrote %s; %s\n", step, r.keyFile, action)
	if err := runApply(r.cmd, r.apply); err != nil {
		return err
	}
	return awaitMembers(r.cmd, r.wait, "read the new key file", func() ([]string, error) {
		return r.members(func(k operator.Keyring) bool { return !arrived(k.File) })
	})
}

// loadOrCreateKey returns the gossip key in file, which it creates with a new key if it does not exist.
func loadOrCreateKey(file string) (ring.Secret, error) {
	keys, err := config.ReadRing(file)
	if errors.Is(err, fs.ErrNotExist) {
		keys = ring.Ring{ring.New()}
		err = fleet.WriteNew(file, []byte(keys.Text()))
	}
	if err != nil {
		return ring.Secret{}, err
	}
	return keys[0], nil
}
