package prefix

import (
	"cmp"
	"math"
	"sort"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/regions"
)

// This file tells the text with which many conversations begin, such as a system prompt, from one conversation's own
// history. It counts how often each shared text is used.

// maxSharedTexts is the number of texts that a [SharedTexts] holds, in 96 KiB. Only the most used texts matter.
const maxSharedTexts = 2048

// sharedHalfLife is the time in which a use loses half its weight. It is about the duration of a request, so a burst
// counts for more than as many uses that never overlap.
const sharedHalfLife = 5 * time.Second

// SharedTexts counts the recent uses of shared texts. The zero value is ready to use.
type SharedTexts struct{ texts *[maxSharedTexts]sharedText }

// sharedText is a leading part of prompts, up to the end of a block.
type sharedText struct {
	key           uint64
	longestPrompt int // in bytes, of the prompts whose match ended with the text
	uses          float64
	counted       time.Time // when uses was last updated
}

func (t *sharedText) usesAt(now time.Time) float64 {
	if t.uses == 0 || !now.After(t.counted) {
		return t.uses
	}
	return t.uses * math.Exp2(-float64(now.Sub(t.counted))/float64(sharedHalfLife))
}

func (t *sharedText) addUses(now time.Time, count float64) {
	t.uses = t.usesAt(now) + count
	t.counted = now
}

// modelSalt keeps the texts of each model and adapter apart.
func modelSalt(req *regions.Request) uint64 {
	return xxhash.Sum64String(string(cmp.Or(req.Adapter, req.Model)))
}

// Add records a request. longest is the most of its prompt that any pod was sent before.
//
// A conversation's next turn shares only the head that other requests have sent since its last turn. Any other request shares
// its whole match. A short question can end within a block, and so seem to continue the previous question. A turn is
// therefore recognized only if it is longer than all earlier prompts with the same match.
func (t *SharedTexts) Add(now time.Time, req *regions.Request, longest Match) {
	if longest.Whole.Bytes == 0 {
		return
	}
	isNextTurn := longest.Continues
	shared := t.claim(now, req, longest.Whole.Bytes)
	if shared != nil {
		isNextTurn = isNextTurn && req.PromptBytes > shared.longestPrompt
		shared.longestPrompt = max(shared.longestPrompt, req.PromptBytes)
	}
	if isNextTurn {
		shared = t.claim(now, req, longest.Head.Bytes)
	}
	if shared != nil {
		shared.addUses(now, 1)
	}
}

// claim returns the entry for the leading bytes of a prompt, or nil if it has none. If another text in use has the entry,
// that text loses one use instead, so the more frequent of the two ends up with the entry.
func (t *SharedTexts) claim(now time.Time, req *regions.Request, bytes int) *sharedText {
	blocks := blocksWithin(req, bytes)
	if len(blocks) == 0 {
		return nil
	}
	if t.texts == nil {
		t.texts = new([maxSharedTexts]sharedText)
	}
	key := blocks[len(blocks)-1] ^ modelSalt(req)
	entry := &t.texts[key%maxSharedTexts]
	switch {
	case entry.key == key:
	case entry.usesAt(now) > 1:
		entry.addUses(now, -1)
		return nil
	default:
		*entry = sharedText{key: key}
	}
	return entry
}

// Find returns the length of the shared text within the leading matched bytes of a prompt, and the number of its recent uses.
// Of several such texts, it returns the one that accounts for the most bytes sent.
func (t *SharedTexts) Find(now time.Time, req *regions.Request, matched int) (bytes int, uses float64) {
	if t.texts == nil {
		return 0, 0
	}
	salt := modelSalt(req)
	for i, block := range blocksWithin(req, matched) {
		key := block ^ salt
		entry := &t.texts[key%maxSharedTexts]
		if entry.key != key {
			continue
		}
		length, count := Bytes(i+1), entry.usesAt(now)
		if float64(length)*count > float64(bytes)*uses {
			bytes, uses = length, count
		}
	}
	return bytes, uses
}

// blocksWithin returns the blocks that lie within the leading bytes of a prompt.
func blocksWithin(req *regions.Request, bytes int) []uint64 {
	return req.Prefix[:sort.Search(len(req.Prefix), func(i int) bool { return Bytes(i+1) > bytes })]
}
