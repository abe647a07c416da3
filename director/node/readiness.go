package node

import (
	"errors"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
)

// checkReadiness backs /readyz. It passes once the director has an address to answer with, which for an endpoint that
// has only a host name is after the first lookup. It fails while the director is cut off from the fleet.
func (n *Node) checkReadiness() error {
	if err := n.Ready(); err != nil {
		return err
	}
	if !slices.ContainsFunc(n.Table().Regions, func(p director.Place) bool { return len(p.Endpoints) > 0 && len(p.Endpoints[0].Addrs) > 0 }) {
		return errors.New("no region has an address to answer with")
	}
	if n.loop.state.Load().contact.cutOff {
		return errCutOff
	}
	return nil
}
