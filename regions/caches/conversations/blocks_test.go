package conversations

import (
	"math/rand/v2"
	"testing"
)

func TestBlockTableCountsLikeAMap(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		hashes := make([]uint32, 1+random.IntN(300)) // the first is 0
		for i := range hashes[1:] {
			hashes[i+1] = random.Uint32()
		}
		var table blockTable
		want := map[uint32]int32{}
		for range 5000 {
			hash := hashes[random.IntN(len(hashes))]
			tokens := int32(1 + hash%100)
			if want[hash] == 0 || random.IntN(3) == 0 {
				table.add(hash).tokens = tokens
				want[hash]++
			} else {
				if want[hash]--; want[hash] > 0 {
					tokens = 0
				}
				if freed := table.remove(hash); freed != tokens {
					t.Fatalf("seed %d: removing block %d freed %d tokens, want %d", seed, hash, freed, tokens)
				}
			}
			if other := hashes[random.IntN(len(hashes))]; table.turns(other) != want[other] {
				t.Fatalf("seed %d: block %d has %d turns, want %d", seed, other, table.turns(other), want[other])
			}
		}
	}
}
