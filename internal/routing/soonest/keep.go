package soonest

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// While the caches are short of room, a text that many requests share is kept in as few regions as its demand needs: its keepers.
// They are the first in an order that each gateway computes from the text's hash, so gateways agree without a directory, and a
// region that comes or goes moves little more than its own texts.

const (
	// A copy costs overflowReadings in full caches. It costs nothing up to a fill of freeCopies, or up to ampleFill if the
	// caches have been seen to evict, which also depends on how long texts wait for their next use.
	freeCopies = 0.65

	// keeperLoad is the share of a region's long prompts that one text may have before it gets another keeper.
	keeperLoad = 0.4

	// A hash divides a few dozen texts unevenly. Each request beyond a region's share of the free room therefore lowers the
	// logarithm of its weight by surplusStep. That effect fades over about surplusMemory requests. Full caches count as leastFree.
	surplusStep   = 0.03
	surplusMemory = 1000
	leastFree     = 0.1

	// A text that is new to its keeper costs coldReadings for each other such text that one of its pods is serving.
	coldReadings = 2

	// usualRegions is how many regions most comparisons have at most.
	usualRegions = 5
)

// Text describes the shared text of which a prompt mostly consists, such as a document. The zero value means that there is none.
type Text struct {
	Key   uint64 // the same at every gateway
	Bytes int
	// Share is the part of the gateway's recent long prompts that began with the text.
	Share float64
	// Fill is how full the home region's caches would be with its conversations and all the texts that its clients share. It is
	// 0 if their size is unknown.
	Fill float64
	// HasEvicted means that those caches have lost prompts in recent minutes.
	HasEvicted bool
	// Free is the home region's [Region.Free].
	Free float64
}

// Keepers chooses the keepers of one model's texts at one gateway. The zero value is ready to use.
type Keepers struct {
	surplus map[core.RegionID]float64 // the requests that each region has got beyond its share
}

// Mark sets the field Keeps of the text's keepers, unless it needs all regions. isNew means that the request has not been counted yet.
func (k *Keepers) Mark(text Text, home *Region, targets []Region, isNew bool) {
	among := append(make([]*Region, 0, usualRegions), home)
	for i := range targets {
		if targets[i].IsHelper && !targets[i].OtherWeights {
			among = append(among, &targets[i])
		}
	}
	needed := 1 + int(text.Share*float64(len(among))/keeperLoad)
	if needed >= len(among) || home.Pods == 0 {
		return
	}
	for range needed {
		var first *Region
		highest := -1.0
		for _, r := range among {
			if claim := k.claim(text.Key, r); !r.Keeps && claim > highest {
				first, highest = r, claim
			}
		}
		first.Keeps = true
	}
	if isNew {
		k.count(among, needed)
	}
}

// claim returns a region's weighted rendezvous hash for a text. Each region has the highest for a share of all texts that equals
// its share of the weights.
func (k *Keepers) claim(text uint64, region *Region) float64 {
	var pair [16]byte
	binary.LittleEndian.PutUint64(pair[:], text)
	binary.LittleEndian.PutUint64(pair[8:], xxhash.Sum64String(string(region.ID)))
	uniform := (float64(xxhash.Sum64(pair[:])>>11) + 0.5) / (1 << 53)
	return region.Pods * math.Exp(-surplusStep*k.surplus[region.ID]) / -math.Log(uniform)
}

func (k *Keepers) count(among []*Region, keepers int) {
	if k.surplus == nil {
		k.surplus = map[core.RegionID]float64{}
	}
	var room float64
	for _, r := range among {
		room += r.Pods * max(leastFree, r.Free)
	}
	for _, r := range among {
		surplus := k.surplus[r.ID]*(1-1.0/surplusMemory) - r.Pods*max(leastFree, r.Free)/room
		if r.Keeps {
			surplus += 1 / float64(keepers)
		}
		k.surplus[r.ID] = surplus
	}
}

// copyCost returns the seconds that the request would cost in evictions outside its text's keepers, or 0 if it has none.
func copyCost(req *Request, home *Region, targets []Region) float64 {
	if req.BytesPerSecond == 0 || !home.Keeps && !slices.ContainsFunc(targets, func(r Region) bool { return r.Keeps }) {
		return 0
	}
	free := freeCopies
	if req.Text.HasEvicted {
		free = ampleFill
	}
	tightness := max(0, min(1, req.Text.Fill)-free) / (1 - free)
	return overflowReadings * tightness * float64(req.Text.Bytes) / req.BytesPerSecond
}

// withKeepers returns the gains of a target for a text that has keepers.
func (c *comparison) withKeepers(g gains, target *Region) gains {
	saved := max(0, g.reading)
	g.reading -= saved // a copy that is not kept saves nothing for long
	switch {
	case target.Keeps && !c.home.Keeps:
		g.room = max(0, c.copyCost+min(c.copyCost, saved)-c.margin(target))
		// A keeper probably has the text from other gateways. If not, texts that arrive together must not keep it reading.
		g.reading *= target.Cold / target.Pods * coldReadings
	case c.home.Keeps && !target.Keeps:
		g.room = -c.copyCost
	}
	return g
}
