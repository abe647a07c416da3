package main

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

// keyTarget holds the flags that select what rhumb keys works on: a keys file or a fleet.
type keyTarget struct {
	changeFlags
	file string
}

// isFleet reports whether a command works on a fleet. Flags decide first. A keys.yaml in the current directory comes next,
// except for create, and then the context that rhumb init or join has stored, unless rhumb serve is running.
func (t *keyTarget) isFleet(cmd *cobra.Command) (bool, error) {
	named := cmd.Flags().Changed("admin") || cmd.Flags().Changed("as")
	switch {
	case named && cmd.Flags().Changed("keys"):
		return false, badInput{errors.New("--keys selects a file, and --admin and --as select a fleet; give only one")}
	case named:
		return true, nil
	case cmd.Flags().Changed("keys"), cmd.Name() != "create" && !isAbsent(t.file):
		return false, nil
	}
	stored, _ := home.LoadContext() // a damaged context is no reason to refuse a file
	if stored.Source != "init" && stored.Source != "join" && os.Getenv("RHUMB_OPERATOR") == "" {
		return false, nil
	}
	if isServing() {
		cmd.PrintErrln("warning: this is for rhumb serve, which is running; for the fleet, pass --admin")
		return false, nil
	}
	return true, nil
}

// isServing reports whether rhumb serve holds its lock on the state directory.
func isServing() bool {
	dir, err := home.Dir()
	if err != nil {
		return false
	}
	lock, err := os.Open(filepath.Join(dir, lockName))
	if err != nil {
		return false
	}
	defer func() { _ = lock.Close() }()
	return errors.Is(syscall.Flock(int(lock.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

// either returns a RunE that works on the fleet or on the keys file.
func (t *keyTarget) either(inFleet func(*changer, []string) error, inFile func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		isFleet, err := t.isFleet(cmd)
		switch {
		case err != nil:
			return err
		case isFleet:
			if err = t.inFleet(inFleet)(cmd, args); errors.As(err, new(*url.Error)) {
				err = fmt.Errorf("%w; to use a keys file instead of the fleet, pass --keys", err)
			}
			return err
		}
		if own := homeKeysFile(); !cmd.Flags().Changed("keys") && isAbsent(t.file) && !isAbsent(own) {
			t.file = own
		}
		return inFile(cmd, args)
	}
}

// deployedKeys returns the keys of this machine's copy of the fleet's keys file, which rhumb init puts beside the
// operator's certificate, or nil if there is none. Agents do not publish the keys in their files.
func (c *changer) deployedKeys() (map[string]keyring.Key, error) {
	file := filepath.Join(filepath.Dir(c.as), keysName)
	if c.as == "" || isAbsent(file) {
		return nil, nil //nolint:nilnil // no file is no error
	}
	keys, err := keysfile.Load(file)
	byID := map[string]keyring.Key{}
	for _, k := range keys {
		byID[k.ID] = k
	}
	return byID, err
}

func createFleetKey(c *changer, k keyring.Key) error {
	k.Unpeppered = true
	token, k, err := keyring.Make(nil, k)
	if err != nil {
		return badInput{err}
	}
	d, err := c.change(gossip.KeyChange, k.ID, func(current *gossip.Change) (any, error) {
		deployed, err := c.deployedKeys()
		if _, inFile := deployed[k.ID]; current != nil && !current.Remove || current == nil && inFile {
			return nil, fmt.Errorf("the fleet already has a key %q; choose another ID, or revoke that key first", k.ID)
		}
		return k, err
	})
	if err != nil {
		return err
	}
	c.warnOfUnmatched(&k)
	if wantsJSON(c.cmd) {
		return errors.Join(show(c.cmd, apiKey{ID: k.ID, Token: token, Delivery: d}), d.err())
	}
	c.cmd.PrintErrf("created %s; its token cannot be shown again\n%s\n", k.ID, d.keyNotes())
	return errors.Join(show(c.cmd, lines{token}), d.err())
}

// updateFleetKey changes some settings of a key. A key from the keys file still ends with its removal from that file.
func updateFleetKey(c *changer, id string, update func(*keyring.Key) error, result func(*keyring.Key) string) error {
	var k keyring.Key
	d, err := c.change(gossip.KeyChange, id, func(current *gossip.Change) (record any, err error) {
		if k, err = c.currentKey(id, current); err == nil {
			err = update(&k)
		}
		return k, err
	})
	if err != nil {
		return err
	}
	c.warnOfUnmatched(&k)
	return errors.Join(show(c.cmd, keyChange{ID: id, Expires: k.Expires, Delivery: d, result: result(&k)}), d.err())
}

func (c *changer) currentKey(id string, current *gossip.Change) (k keyring.Key, err error) {
	if current != nil && current.Remove {
		return k, fmt.Errorf("%s revoked the key %q at %s; create a new one", current.By, id, current.At.Format(time.RFC3339))
	}
	deployed, err := c.deployedKeys()
	if err != nil {
		return k, err
	}
	if current != nil {
		if err := current.ReadRecord(&k); err != nil || !hasLapsed(&k, deployed) {
			return k, err
		}
	}
	k, inFile := deployed[id]
	if !inFile {
		return k, fmt.Errorf("the fleet has no key %q; see rhumb keys list. If it is in the agents' keys file, run rhumb keys import FILE first", id)
	}
	k.FromFile = true
	return k, nil
}

// hasLapsed reports whether k amends a key that has left the deployed keys file, if this machine has that file.
func hasLapsed(k *keyring.Key, deployed map[string]keyring.Key) bool {
	return k.FromFile && deployed != nil && deployed[k.ID].Hash != k.Hash
}

// revokeFleetKey accepts any ID, since only the agents know the keys in their files.
func revokeFleetKey(c *changer, args []string) error {
	id, isNew := args[0], false
	var before operator.Coverage
	if err := c.client.Get(c.cmd.Context(), coveragePath, &before); err != nil {
		return err
	}
	d, err := c.change(gossip.KeyChange, id, func(current *gossip.Change) (any, error) {
		isNew = current == nil
		_, err := (&keyring.Key{ID: id, Hash: [keyring.HashSize]byte{1}}).Validate()
		return nil, err
	})
	if err != nil {
		return err
	}
	if isNew && d.keysUnchanged(before) {
		return badInput{fmt.Errorf("no agent had a key %q, so no client is affected, although that ID stays revoked; see rhumb keys list", id)}
	}
	return errors.Join(show(c.cmd, keyChange{ID: id, Revoked: true, Delivery: d, result: "revoked " + id}), d.err())
}

func listFleetKeys(c *changer, _ []string) error {
	all, _, err := c.list(gossip.KeyChange)
	if err != nil {
		return err
	}
	deployed, err := c.deployedKeys()
	if err != nil {
		return badInput{err}
	}
	infos, now := map[string]keyInfo{}, time.Now()
	for id, k := range deployed {
		info := describeKey(&k, now)
		info.Source = "file"
		infos[id] = info
	}
	for id, current := range all {
		var k keyring.Key
		info := keyInfo{ID: id, State: "revoked"}
		if !current[0].Remove {
			if info.State = "unreadable"; current[0].ReadRecord(&k) == nil {
				k.ID = id // as agents do, whatever the record says
				info = describeKey(&k, now)
			}
		}
		if info.Source = "operator " + current[0].By; !hasLapsed(&k, deployed) {
			infos[id] = info
		}
	}
	return show(c.cmd, keyList(mapSlice(slices.Sorted(maps.Keys(infos)), func(id string) keyInfo { return infos[id] })))
}

func newKeysImport(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "import FILE", Short: "Send the keys of a keys file to the fleet", Args: cobra.ExactArgs(1),
		Long: `Send the keys of a keys file to all agents, which must have the file's pepper. IDs
that the fleet has, or has revoked, are skipped. An imported key stays valid when
you remove it from the file; revoke it in the fleet.`,
		Example: "  rhumb keys import keys.yaml",
		RunE: func(cmd *cobra.Command, args []string) error {
			return t.inFleet(importKeys)(cmd, args)
		},
	}
}

func importKeys(c *changer, args []string) error {
	keys, err := keysfile.Load(args[0])
	if err != nil {
		return badInput{err}
	}
	known, member, err := c.list(gossip.KeyChange)
	if err != nil {
		return err
	}
	var changes []gossip.Change
	for _, k := range keys {
		current := known[k.ID]
		if current != nil {
			var amended keyring.Key
			if current[0].Remove || current[0].ReadRecord(&amended) != nil || !amended.FromFile {
				continue
			}
			if amended.FromFile = false; amended.Hash == k.Hash {
				k = amended
			}
		}
		change := gossip.Change{Kind: gossip.KeyChange, Name: k.ID}
		if err := change.SetRecord(k); err != nil {
			return err
		}
		change.Follow(current, member, time.Now())
		changes = append(changes, change)
	}
	d, err := c.submitAll(changes)
	if err != nil {
		return err
	}
	return c.report(fmt.Sprintf("imported %d keys, and skipped %d that the fleet has or has revoked", len(changes), len(keys)-len(changes)), d)
}
