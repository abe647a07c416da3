package prefix

import (
	"cmp"
	"math"
	"sort"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file tells the text with which many conversations begin, such as a system prompt, from one conversation's own
// history. It counts how often each shared text is used.

// maxSharedTexts is the number of texts that a [SharedTexts] holds, in 96 KiB. Only the most used texts matter.
const maxSharedTexts = 2048

// burstHalfLife is about the duration of a request, so a burst counts for more than as many uses that never overlap.
const burstHalfLife = 5 * time.Second

// SharedTexts counts the recent uses of shared texts. The zero value is ready to use.
type SharedTexts struct {
	// HalfLife is the time in which a use loses half its weight. The default is about the duration of a request.
	HalfLife time.Duration

	texts *[maxSharedTexts]sharedText
}

// sharedText is a leading part of prompts, up to the end of a block.
type sharedText struct {
	key           uint64
	longestPrompt int // in bytes, of the prompts whose match ended with the text
	own           int // the bytes that are not part of a shorter shared text
	uses          float64
	counted       time.Time // when uses was last updated
}

func (t *SharedTexts) usesAt(now time.Time, text *sharedText) float64 {
	if text.uses == 0 || !now.After(text.counted) {
		return text.uses
	}
	return text.uses * math.Exp2(-float64(now.Sub(text.counted))/float64(cmp.Or(t.HalfLife, burstHalfLife)))
}

func (t *SharedTexts) addUses(now time.Time, text *sharedText, count float64) {
	text.uses = t.usesAt(now, text) + count
	text.counted = now
}

// Salt turns the hash of a request's block into a key that differs for each model and adapter, as an engine's cache does.
func Salt(req *core.Request) uint64 {
	return xxhash.Sum64String(string(cmp.Or(req.Adapter, req.Model))) | 1
}

// Add records a request. longest is the most of its prompt that any pod was sent before. If all of that is a shared text, Add
// returns the text's recent uses, including this one.
//
// A conversation's next turn shares only the head that other requests have sent since its last turn. Any other request shares
// its whole match. A short question can end within a block, and so seem to continue the previous question. A turn is
// therefore recognized only if it is longer than all earlier prompts with the same match.
func (t *SharedTexts) Add(now time.Time, req *core.Request, longest Match) (uses float64) {
	if longest.Whole.Bytes == 0 {
		return 0
	}
	isNextTurn := longest.Continues
	shared := t.claim(now, req, longest.Whole.Bytes)
	if shared != nil {
		isNextTurn = isNextTurn && req.PromptBytes > shared.longestPrompt
		shared.longestPrompt = max(shared.longestPrompt, req.PromptBytes)
	}
	if isNextTurn {
		if head := t.claim(now, req, longest.Head.Bytes); head != nil {
			t.addUses(now, head, 1)
		}
		return 0
	}
	if shared == nil {
		return 0
	}
	t.addUses(now, shared, 1)
	shared.own = longest.Whole.Bytes - longest.Head.Bytes
	return shared.uses
}

// Bytes returns the total size of the texts in use, and of those among them whose keys are selected. A text that is rarely used counts in part.
func (t *SharedTexts) Bytes(now time.Time, isSelected func(key uint64) bool) (all, selected float64) {
	for i := 0; t.texts != nil && i < len(t.texts); i++ {
		text := &t.texts[i]
		if text.own == 0 {
			continue
		}
		bytes := float64(text.own) * min(1, t.usesAt(now, text))
		all += bytes
		if isSelected(text.key) {
			selected += bytes
		}
	}
	return all, selected
}

// claim returns the entry for the leading bytes of a prompt, or nil if it has none. If another text in use has the entry,
// that text loses one use instead, so the more frequent of the two ends up with the entry.
func (t *SharedTexts) claim(now time.Time, req *core.Request, bytes int) *sharedText {
	blocks := BlocksWithin(req, bytes)
	if len(blocks) == 0 {
		return nil
	}
	if t.texts == nil {
		t.texts = new([maxSharedTexts]sharedText)
	}
	key := blocks[len(blocks)-1] ^ Salt(req)
	entry := &t.texts[key%maxSharedTexts]
	switch {
	case entry.key == key:
	case t.usesAt(now, entry) > 1:
		t.addUses(now, entry, -1)
		return nil
	default:
		*entry = sharedText{key: key}
	}
	return entry
}

// Find returns the length of the shared text within the leading matched bytes of a prompt, and the number of its recent uses.
// Of several such texts, it returns the one that accounts for the most bytes sent.
func (t *SharedTexts) Find(now time.Time, req *core.Request, matched int) (bytes int, uses float64) {
	if t.texts == nil {
		return 0, 0
	}
	salt := Salt(req)
	for i, block := range BlocksWithin(req, matched) {
		key := block ^ salt
		entry := &t.texts[key%maxSharedTexts]
		if entry.key != key {
			continue
		}
		length, count := Bytes(i+1), t.usesAt(now, entry)
		if float64(length)*count > float64(bytes)*uses {
			bytes, uses = length, count
		}
	}
	return bytes, uses
}

// TextKey returns a key for the leading bytes of a prompt. It leaves out up to a fifth of them, so that gateways which disagree on
// the exact end of a text mostly agree on its key.
func TextKey(req *core.Request, bytes int) uint64 {
	blocks := BlocksWithin(req, bytes)
	return blocks[max(0, len(blocks)/shareStride*shareStride-1)] ^ Salt(req)
}

// BlocksWithin returns the blocks that lie within the leading bytes of a prompt.
func BlocksWithin(req *core.Request, bytes int) []uint64 {
	return req.Prefix[:sort.Search(len(req.Prefix), func(i int) bool { return Bytes(i+1) > bytes })]
}
