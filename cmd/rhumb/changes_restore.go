package main

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// restore merges the prevailing changes of a backup into the fleet's, and waits for the agents. It signs them again, so
// their signers' certificates no longer matter. It also ends the member's wait for the fleet's changes.
func (c *changer) restore(saved []changeset.Change) (*access.Delivery, error) {
	changes := mapSlice(saved, func(old changeset.Change) changeset.Change { return backup.Restorable(old, c.Signer.Cert.NotBefore) })
	return c.Restore(c.cmd.Context(), changes)
}

// keepCopy adds accepted changes to the copy beside the operator's certificate, if that is in a directory of rhumb init.
func (c *changer) keepCopy(changes []changeset.Change) error {
	if len(changes) == 0 || !scaffold.DirOf(c.as).HasFleet() {
		return nil
	}
	return backup.AppendChanges(scaffold.KeysOf(c.as).Changes(), changes)
}

// signSeed signs changes as the operator of a directory of rhumb init, for members that have no peer to get them from.
func signSeed(dir string, saved []changeset.Change) (*changeset.Batch, error) {
	signer, err := (&issuer{as: scaffold.Dir(dir).Keys().Operator()}).identity()
	if err != nil {
		return nil, fmt.Errorf("sign the saved keys and routes: %w", err)
	}
	batch, err := changeset.Sign(signer, mapSlice(saved, func(c changeset.Change) changeset.Change { return backup.Restorable(c, signer.Cert.NotBefore) })...)
	return &batch, err
}
