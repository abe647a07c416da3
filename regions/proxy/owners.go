package proxy

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// ownerTable remembers which pod holds each piece of request state, such as a Triton sequence or a
// stored response. Its keys come from stateKey.
type ownerTable = lru.Cache[uint64, core.PodID]

// maxOwners bounds the table to about 8 MiB. If an entry is evicted, the next request for that
// state has to try the pods in turn.
const maxOwners = 1 << 16

// stateKey returns the ownerTable key for a state ID, scoped to req's model and kind of state.
func stateKey(req *core.Request, id string) uint64 {
	if req.State.Kind == core.StateRequest {
		id += "\x00" + req.Key // include the API key, since different clients often use the same request IDs
	}
	return xxhash.Sum64String(strconv.Itoa(int(req.State.Kind)) + string(req.Model) + "\x00" + id)
}

// searchOrder sorts pods by rendezvous hash, with the remembered owner first. If the owner is not
// among pods, it is added last, so that a failed search reports that the owner is unavailable.
func searchOrder(key uint64, pods []core.PodID, owner core.PodID) []core.PodID {
	rank := make(map[core.PodID]uint64, len(pods))
	for _, pod := range pods {
		if pod != owner {
			rank[pod] = xxhash.Sum64String(strconv.FormatUint(key, 16) + string(pod))
		}
	}
	slices.SortFunc(pods, func(a, b core.PodID) int { return cmp.Compare(rank[a], rank[b]) })
	if owner != "" && !slices.Contains(pods, owner) {
		pods = append(pods, owner)
	}
	return pods
}
