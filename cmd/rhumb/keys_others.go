package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/fleetstore"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// RemoveKey revokes a key through the other members if the usual one is unavailable, unless --admin has chosen that. Their
// addresses are in the directory of rhumb init.
func (c *changer) RemoveKey(ctx context.Context, id string) (access.Receipt, error) {
	receipt, err := c.Store.RemoveKey(ctx, id)
	if !fleetstore.IsUnavailable(err) || namesAdmin(c.cmd) || c.usesCredential(c.cmd) || ctx.Err() != nil {
		return receipt, err
	}
	spec, specErr := scaffold.Load(string(scaffold.DirOf(c.as)))
	roots, rootsErr := fleet.LoadRoots(c.fleet)
	if unknown := cmp.Or(specErr, rootsErr); unknown != nil {
		return receipt, fmt.Errorf("%w; the other members are not known: %w", err, unknown)
	}
	c.cmd.PrintErrf("warning: the member at %s is unavailable; trying the others\n", c.daemon.Address)
	return c.RevokeThrough(ctx, spec.Contacts(), roots, id)
}
