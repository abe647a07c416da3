package conversations

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

const (
	// demandHalfLife is the time in which a request loses half its weight in the demand for shared texts.
	demandHalfLife = time.Minute

	// priorPrompts are counted beside the real ones, so that the first few uses do not make a text seem busy.
	priorPrompts = 16

	// The caches evict if turns read again an average of evictedBytes. That is remembered for evictionMemory, because sending texts
	// away ends it.
	evictedBytes   = 4000
	evictionMemory = 10 * time.Minute

	// The sum of the shared texts is renewed every sumEvery.
	sumEvery = time.Second
)

// demand holds the texts that this agent's clients share, wherever their requests are served. What the local pods serve would not
// do: sending texts away would end the shortage of room that is the reason for it.
type demand struct {
	texts   prefix.SharedTexts
	prompts float64 // all that were recorded, faded like the uses of texts
	unseen  float64 // the bytes, faded likewise, of new prompts that may prove to be shared texts
	counted time.Time

	bytes  float64 // of the texts that no active conversation has
	summed time.Time

	evicted time.Time // when the caches were last seen to evict
}

// Ask records a request of the region's own clients, once. longest is the most of its prompt that any pod or region was sent before.
// evicted is the result of [prefix.Retention.Evicted]. Ask returns the shared text of which the prompt mostly consists, if there is one.
func (l *Ledger) Ask(now time.Time, req *core.Request, longest prefix.Match, evicted float64) soonest.Text {
	d := &l.demand
	d.texts.HalfLife = demandHalfLife
	kept := math.Exp2(-max(0, now.Sub(d.counted).Seconds()) / demandHalfLife.Seconds())
	d.prompts, d.unseen, d.counted = 1+kept*d.prompts, kept*d.unseen, now
	uses, bytes := d.texts.Add(now, req, longest), longest.Whole.Bytes
	tokensPerByte := cmp.Or(l.tokensPerByte, assumedTokensPerByte)
	isNew := 2*bytes < req.PromptBytes
	if isNew && float64(req.PromptBytes)*tokensPerByte < longTokens { // longer ones are among the newcomers
		d.unseen += float64(req.PromptBytes - bytes)
	}
	// One use may be a conversation whose end was edited, and a long one would be costly to move.
	isDoubtful := uses <= 2 && float64(bytes)*tokensPerByte >= longTokens
	if uses == 0 || isDoubtful || isNew {
		return soonest.Text{}
	}
	text := soonest.Text{Key: prefix.TextKey(req, bytes), Bytes: bytes, Share: uses / (d.prompts + priorPrompts)}
	if !l.KnowsSize() {
		return text
	}
	if now.Sub(d.summed) >= sumEvery {
		all, active := d.texts.Bytes(now, func(key uint64) bool { return l.here.blocks.turns(uint32(key)) > 0 })
		d.bytes, d.summed = max(all, d.unseen)-active, now
	}
	text.Fill = (float64(l.here.tokens+l.newcomers.tokens) + d.bytes*tokensPerByte) / float64(l.size)
	if evicted > evictedBytes {
		d.evicted = now
	}
	text.HasEvicted = now.Sub(d.evicted) < evictionMemory
	return text
}
