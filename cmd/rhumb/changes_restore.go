package main

import (
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
)

// restore merges the prevailing changes of a backup into the fleet's, and waits for the agents. It signs them anew, so
// their signers' certificates no longer matter. It also ends the member's wait for the fleet's changes.
func (c *changer) restore(saved []gossip.Change) (*delivery, error) {
	changes := mapSlice(saved, func(old gossip.Change) gossip.Change { return restorable(old, c.signer.Cert.NotBefore) })
	if _, err := c.submitInParts(restorePath, changes); err != nil {
		return nil, err
	}
	accepted, err := c.submit(restorePath + "?last=true")
	if err != nil {
		return nil, err
	}
	return c.await(accepted), nil
}

// restorable returns a saved change as a certificate that is valid from the given time can sign it. The change keeps its
// version. A later revocation has at least its own date as its generation, so it prevails.
func restorable(c gossip.Change, validFrom time.Time) gossip.Change {
	if !c.Remove {
		c.Generation = min(c.Generation, c.At.UnixMicro())
	}
	if c.At.Before(validFrom) {
		c.At = validFrom
	}
	return c
}
