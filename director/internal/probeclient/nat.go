package probeclient

import (
	"context"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/hairpin"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// testReflectionEvery is how often a public address that has never responded is tried again.
const testReflectionEvery = 10 * time.Second

// ownMachine chooses the path to endpoints at the director's own public address. They are probed locally until the NAT
// has reflected one request. From then on only the public path counts, because that is the one that clients take.
type ownMachine struct {
	nat      hairpin.NAT
	untested chan core.Endpoint // capacity 1
	reflects sync.Map           // the ports for which it has
}

// SetNAT tells the client its machine's addresses. Call it before any other method.
func (c *Client) SetNAT(nat hairpin.NAT) { c.own.nat = nat }

// pathTo returns the NAT to bypass for an address, or the zero value.
func (m *ownMachine) pathTo(at core.Endpoint, addr netip.Addr) hairpin.NAT {
	if !m.nat.Hides(addr) {
		return hairpin.NAT{}
	}
	if _, reflects := m.reflects.Load(at.Port); reflects {
		return hairpin.NAT{}
	}
	select {
	case m.untested <- at:
	default:
	}
	return m.nat
}

// testReflection tries the public path of the endpoints that are probed locally, until ctx is canceled.
func (c *Client) testReflection(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case at := <-c.own.untested:
			if c.respondsInPublic(ctx, at) {
				c.own.reflects.Store(at.Port, true)
			}
			wakeup.Sleep(ctx, testReflectionEvery)
		}
	}
}

// respondsInPublic needs more than a connection, because some firewalls answer with their own web page.
func (c *Client) respondsInPublic(ctx context.Context, at core.Endpoint) bool {
	direct := New(c.dial, c.trust)
	defer direct.forget(0)
	return direct.Check(ctx, at, c.own.nat.Public).Status == http.StatusOK
}
