package soonest

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// forgottenTurns is the decayed count of turns below which a network's conversations are taken to have ended. A single turn
// decays to it in five minutes.
const forgottenTurns = 1.0 / 1024

// conversingNetworks tracks the first few client networks that have conversations in progress. Unused entries have no tag.
type conversingNetworks [len(core.NetworkTags{})]network

// network counts a network's turns and requests, and the requests of all networks since its first turn.
type network struct {
	tag                  core.NetworkTag
	turns, requests, all float64
	// share is the network's fraction of all requests, as of its latest request. It does not decay, because a network that was
	// too busy to stay would seem quiet once directors had moved it.
	share float64
}

func (c *conversingNetworks) count(sample Sample) {
	find := func(tag core.NetworkTag) int {
		return slices.IndexFunc(c[:], func(n network) bool { return n.tag == tag })
	}
	if sample.ReliesOnCache && find(sample.Network) < 0 {
		if unused := find(0); unused >= 0 {
			c[unused] = network{tag: sample.Network}
		}
	}
	for i := range c {
		n := &c[i]
		if n.tag == 0 {
			continue
		}
		n.all++
		if n.tag == sample.Network {
			n.requests++
			n.share = n.requests / (n.all + priorRequests)
			if sample.ReliesOnCache {
				n.turns++
			}
		}
	}
}

func (c *conversingNetworks) fade(kept float64) {
	for i, n := range c {
		if c[i] = (network{n.tag, kept * n.turns, kept * n.requests, kept * n.all, n.share}); c[i].turns < forgottenTurns {
			c[i] = network{}
		}
	}
}

// tags returns the networks that directors should leave in this region, where their conversations are cached. Together they send
// at most half of its requests, so that directors can still relieve the region by moving other clients.
func (c *conversingNetworks) tags() (tags core.NetworkTags) {
	var held float64
	for _, n := range c {
		if n.tag != 0 && held+n.share <= 0.5 {
			held += n.share
			tags.Add(n.tag)
		}
	}
	return tags
}
