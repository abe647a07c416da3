package conversations

import (
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// Kept returns the part of sent, the text of req's prompt that pod has been sent, which the pod's cache should still hold. That
// follows from the cache's size, and from the text that all agents have sent the pod since. All of it counts as kept
// while it is unknown where the cache ends, and so does text that may have come with a prompt which the ledger does not track.
func (l *Ledger) Kept(req *core.Request, pod Name, sent prefix.Match) prefix.Match {
	c := l.byPod[pod]
	if c == nil || c.EvictsAt == 0 || sent.Whole.Bytes < l.shortest() || !l.Tracks(req) {
		return sent
	}
	hashes, salt := prefix.BlocksWithin(req, sent.Whole.Bytes)[headBlocks-1:], uint32(prefix.Salt(req))
	blocks := c.Meter.Kept(len(hashes), func(i int) uint32 { return uint32(hashes[i]) ^ salt }, c.EvictsAt)
	bytes := min(sent.Head.Bytes, l.shortest())
	if blocks > 0 {
		bytes = max(bytes, prefix.Bytes(headBlocks-1+blocks))
	}
	return sent.UpTo(bytes)
}
