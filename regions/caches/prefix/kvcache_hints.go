package prefix

import "github.com/cespare/xxhash/v2"

// Holder is a short ID of a pod, which is the same for all agents.
type Holder uint32

// HolderBits is the length of a [Holder]. Two of 1,000 pods share one in about one pool in 500.
const HolderBits = 28

// HolderOf returns the short ID of the pod with the given name.
func HolderOf(name string) Holder { return Holder(xxhash.Sum64String(name) % (1 << HolderBits)) }

// Hints tells where to look for a prompt in a pool that is too large to look everywhere.
type Hints struct {
	// Holders were recently sent a leading part of the prompt.
	Holders []Holder
	// Blocks holds lengths of those parts, in blocks, longest first.
	Blocks []int
}
