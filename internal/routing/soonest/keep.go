package soonest

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// When the caches are short of room, a text that many requests share, such as a document, should be cached in as few regions as
// can serve its demand. Those regions are the text's keepers, and its requests prefer them. Each gateway ranks the regions by
// rendezvous hashing of the text and takes the first few. Gateways therefore agree without shared state, and when a region joins
// or leaves, few texts move other than its own.

const (
	// Caching a text outside its keepers evicts other prompts. In full caches, that costs overflowReadings times the time to read
	// the text. It costs nothing while the caches are filled to at most freeCopies. That limit falls to ampleFill if the caches
	// have been seen to evict, since eviction also depends on how long a text waits for its next use.
	freeCopies = 0.65

	// keeperLoad is the share of a keeper's long prompts that one text may account for. A more popular text gets another keeper.
	keeperLoad = 0.4

	// usualRegions is enough capacity for the regions of most comparisons.
	usualRegions = 5
)

// Text describes the shared text of which a prompt mostly consists, such as a document. The zero value means that there is none.
type Text struct {
	Key   uint64 // the same at every gateway
	Bytes int
	// Share is the fraction of the gateway's recent long prompts that began with the text.
	Share float64
	// Fill is how full the home region's caches would be with its conversations and all the texts that its clients share. It is
	// 0 if their size is unknown.
	Fill float64
	// HasEvicted means that those caches have evicted prompts in recent minutes.
	HasEvicted bool
}

// MarkKeepers sets [Region.Keeps] on the few regions that should cache a text. It marks none if the text is so popular that it
// needs every region.
func MarkKeepers(text Text, home *Region, targets []Region) {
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
			if score := claim(text.Key, r); !r.Keeps && score > highest {
				first, highest = r, score
			}
		}
		first.Keeps = true
	}
}

// claim returns a region's weighted rendezvous hash score for a text. The share of all texts for which a region scores highest
// equals its share of the pods.
func claim(text uint64, region *Region) float64 {
	var pair [16]byte
	binary.LittleEndian.PutUint64(pair[:], text)
	binary.LittleEndian.PutUint64(pair[8:], xxhash.Sum64String(string(region.ID)))
	uniform := (float64(xxhash.Sum64(pair[:])>>11) + 0.5) / (1 << 53)
	return region.Pods / -math.Log(uniform)
}

// copyCost returns the seconds that evictions would cost if the request ran in a region that is not a keeper of its text. It
// returns 0 if the text has no keepers.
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
