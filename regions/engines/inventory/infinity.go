package inventory

import (
	"context"
	"net/netip"

	"github.com/rhumb-lb/rhumb/internal/formats/apipath"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// inspectInfinity identifies Infinity without a prefix for its paths, which is its default. It returns the zero Server for
// any other server.
func (inv *Inventory) inspectInfinity(ctx context.Context, at netip.AddrPort) (Server, error) {
	body, err := inv.get(ctx, at, apipath.Models)
	if responseStatus(err) == 0 {
		return Server{}, err
	}
	list, _ := engine.ParseModels(body) // another server may have any page there
	if list.Engine.Name != engine.Infinity {
		return Server{}, nil
	}
	list.Engine.LacksV1 = true
	return Server{Engine: list.Engine, Models: list.Models, Unsupported: list.Unsupported, Unread: list.Unread}, nil
}
