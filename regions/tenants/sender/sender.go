// Package sender identifies the party that controls a request, so that no single party can use up
// what all requests share.
package sender

import (
	"cmp"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// ID is a hash of a sender's identity.
type ID uint64

// Agent is the ID of the agent's own requests. No client has it.
const Agent ID = 0

// Of returns the ID of a request's API key, or else of the region that forwarded it, or else of the client's network.
// A key is thus one sender through however many regions it comes.
func Of(req *core.Request) ID {
	if name := cmp.Or(req.Key, string(req.From)); name != "" {
		return ID(xxhash.Sum64String(name) | 1)
	}
	network := core.Unit(req.Client).Addr().As16()
	return ID(xxhash.Sum64(network[:]) | 1)
}
