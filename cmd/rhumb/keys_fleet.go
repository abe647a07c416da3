package main

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/keylist"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

// deployedKeys returns the keys of this machine's copy of the fleet's keys file, which rhumb init puts beside the
// operator's certificate, or nil if there is none. Agents do not publish the keys in their files.
func (c *changer) deployedKeys() (map[string]keyring.Key, error) {
	file := filepath.Join(filepath.Dir(c.as), home.KeysName)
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
	d, err := c.Change(c.cmd.Context(), gossip.KeyChange, k.ID, func(current *gossip.Change) (any, error) {
		deployed, err := c.deployedKeys()
		if _, inFile := deployed[k.ID]; current != nil && !current.Remove || current == nil && inFile {
			return nil, fmt.Errorf("the fleet already has a key %q; choose another ID, or revoke that key first", k.ID)
		}
		return k, err
	})
	if err != nil {
		return err
	}
	warnOfUnmatched(c.cmd, c, &k)
	return c.reportToken(apiKey{ID: k.ID, Token: token, Delivery: d}, "created "+k.ID)
}

func (c *changer) reportToken(key apiKey, result string) error {
	return errors.Join(showToken(c.cmd, key, result+"; the new token cannot be shown again\n"+key.Delivery.KeyNotes()), key.Delivery.Err())
}

// updateFleetKey changes some settings of a key. A key from the keys file still ends with its removal from that file.
func updateFleetKey(c *changer, id string, update func(*keyring.Key) error, result func(*keyring.Key) string) error {
	var k keyring.Key
	d, err := c.Change(c.cmd.Context(), gossip.KeyChange, id, func(current *gossip.Change) (record any, err error) {
		if k, err = c.currentKey(id, current); err == nil {
			err = update(&k)
		}
		return k, err
	})
	if err != nil {
		return err
	}
	warnOfUnmatched(c.cmd, c, &k)
	return errors.Join(show(c.cmd, keyChange{ID: id, Expires: k.Expires, Delivery: d, result: result(&k)}), d.Err())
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
	before, err := c.Coverage(c.cmd.Context())
	if err != nil {
		return err
	}
	d, err := c.Change(c.cmd.Context(), gossip.KeyChange, id, func(current *gossip.Change) (any, error) {
		isNew = current == nil
		_, err := (&keyring.Key{ID: id, Hash: [keyring.HashSize]byte{1}}).Validate()
		return nil, err
	})
	if err != nil {
		return err
	}
	if isNew && d.KeysUnchanged(before) {
		return badInput{fmt.Errorf("no agent had a key %q, so no client is affected, although that ID stays revoked; see rhumb keys list", id)}
	}
	return errors.Join(show(c.cmd, keyChange{ID: id, Revoked: true, Delivery: d, result: "revoked " + id}), d.Err())
}

func listFleetKeys(c *changer, _ []string) error {
	all, _, err := c.List(c.cmd.Context(), gossip.KeyChange)
	if err != nil {
		return err
	}
	deployed, err := c.deployedKeys()
	if err != nil {
		return badInput{err}
	}
	infos, now := map[string]keylist.Key{}, time.Now()
	for id, k := range deployed {
		info := keylist.Describe(&k, now)
		info.Source = "file"
		infos[id] = info
	}
	for id, current := range all {
		var k keyring.Key
		info := keylist.Key{ID: id, State: "revoked"}
		if !current[0].Remove {
			if info.State = "unreadable"; current[0].ReadRecord(&k) == nil {
				k.ID = id // as agents do, whatever the record says
				info = keylist.Describe(&k, now)
			}
		}
		if info.Source = "operator " + current[0].By; !hasLapsed(&k, deployed) {
			infos[id] = info
		}
	}
	return show(c.cmd, keyList(mapSlice(slices.Sorted(maps.Keys(infos)), func(id string) keylist.Key { return infos[id] })))
}

func newKeysImport(t *keyTarget) *cobra.Command {
	return &cobra.Command{
		Use: "import FILE", Short: "Send the keys of a keys file to the fleet", Args: cobra.ExactArgs(1),
		Long: `Send the keys of a keys file to all agents, which must have the file's pepper. IDs
that the fleet has, or has revoked, are skipped. An imported key stays valid when
you remove it from the file; revoke it in the fleet.`,
		Example: "  rhumb keys import keys.yaml",
		RunE:    t.inFleet(importKeys),
	}
}

// checkPepper returns an error if a file's keys are hashed with another pepper than the fleet's. It can tell only if each
// lies beside its keys file, as rhumb init and rhumb keys create put them.
func (c *changer) checkPepper(file string) error {
	fleets, fleetErr := config.ReadPepper(pepperBeside(c.as))
	files, fileErr := config.ReadPepper(pepperBeside(file))
	switch {
	case fleetErr != nil || fileErr != nil:
		c.cmd.PrintErrf("warning: the keys work only if the agents have the pepper of %s, which cannot be checked here\n", file)
	case !bytes.Equal(fleets, files):
		return fmt.Errorf("the keys in %s are hashed with another pepper than the fleet's, so no agent would accept them; "+
			"create new keys, or start the fleet from them with rhumb init --from-serve", file)
	}
	return nil
}

func importKeys(c *changer, args []string) error {
	keys, err := keysfile.Load(args[0])
	if err != nil {
		return badInput{err}
	}
	if err := c.checkPepper(args[0]); err != nil {
		return badInput{err}
	}
	known, member, err := c.List(c.cmd.Context(), gossip.KeyChange)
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
	d, err := c.SubmitAll(c.cmd.Context(), changes)
	if err != nil {
		return err
	}
	return c.report(fmt.Sprintf("imported %d keys, and skipped %d that the fleet has or has revoked", len(changes), len(keys)-len(changes)), d)
}
