package conversations

import (
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

const (
	// countedBytes is the size in bytes from which every ledger counts a prompt, about 8,000 tokens. A pod quickly
	// reads a shorter prompt again, so its eviction hardly matters.
	countedBytes = 32_000

	// A shorter prompt counts if the caches are so small that each holds at most mostPrompts like it. Without such prompts, the
	// ledger could not tell what the caches have evicted.
	mostPrompts = 40

	// longTokens is the size in tokens from which a turn is long, so that it may be moved to another region or held.
	longTokens = 32_000

	// headBlocks is the number of blocks at the start of a prompt, about 3 KB, that the ledger treats as a single block. A
	// prompt that shares less than that with another is thus treated as unrelated to it.
	headBlocks = 24

	// placeKept is how long an active conversation's place in a cache stays protected after a turn has ended. It covers
	// three out of four pauses of a coding agent.
	placeKept = 30 * time.Second

	// Clients do not announce the end of a conversation. After a turn, a conversation therefore stays active for twice the
	// length of its recent pauses, but for at least minActive and at most maxActive.
	minActive = placeKept
	maxActive = 2 * time.Minute

	// remembered is how long the ledger keeps an ended turn. Within that time, the conversation's next turn returns to the
	// same pod or region.
	remembered = 10 * time.Minute
)

// Counts reports whether every [Ledger] tracks req. The request must take a slot, and have a large prompt with block hashes.
func Counts(req *core.Request) bool { return countsFrom(countedBytes, req) }

// Tracks is like [Counts], but also allows for the size of the ledger's caches.
func (l *Ledger) Tracks(req *core.Request) bool { return countsFrom(l.shortest(), req) }

func countsFrom(bytes int, req *core.Request) bool {
	return req.PromptBytes >= bytes && len(req.Prefix) > headBlocks && !req.NoSlot
}

// shortest returns the bytes of the shortest prompt that the ledger tracks.
func (l *Ledger) shortest() int {
	if !l.KnowsSize() {
		return countedBytes
	}
	cacheBytes := float64(l.size) / float64(len(l.caches)) / assumedTokensPerByte
	return min(countedBytes, max(prefix.Bytes(headBlocks+1), int(cacheBytes/mostPrompts)))
}

// Name is a hash that identifies a pod, a region or a model, and is the same in all agents. Zero means none.
type Name uint32

// NameOf returns the Name of an ID.
func NameOf[ID ~string](id ID) Name { return Name(xxhash.Sum64String(string(id))) | 1 }

// phase is the stage of its life that a turn has reached.
type phase uint8

const (
	held    phase = iota // the turn waits for room in a cache
	queued               // the turn does not wait for room, but may wait for a slot
	running              // the turn runs on a local pod
	served               // the turn has ended on a local pod
	dropped              // the turn has ended without a response
	away                 // the turn was sent to another region
)

// record is the part of a turn that agents exchange. The order and sizes of its fields are a wire format.
type record struct {
	ID     uint64
	Sender uint32
	Pod    Name // the pod on which the turn runs, has run or waits to run
	Region Name // the region to which the conversation has moved, or 0
	Tokens uint32
	Bytes  uint32
	// PauseMillis is roughly the longest of the conversation's recent pauses between turns. It is 0 until one turn has
	// followed another within maxActive.
	PauseMillis uint32
	Class       core.Class
	Phase       phase
	Placed      bool // Pod's cache holds the context, or has room reserved for it
	Moving      bool // the turn is the first that its conversation has sent to the new region
}

// Turn is one request of a conversation. After the request has ended, the Turn stands for the pause until the
// conversation's next request.
type Turn struct {
	record
	blocks []uint32
	since  time.Time // when the turn arrived; once it was served or sent away, when that happened
	synced time.Time // when the turn was last sent to the peers or received from one; zero while a change is unsent
	own    bool      // this agent, not a peer, received the request
	gone   bool      // the turn has been removed from the ledger

	// These are set only for own turns.
	resident bool            // the conversation still had a place in a cache when the turn arrived
	homeless bool            // no pod in rotation has served the conversation
	usable   float64         // the share of a cache that protected contexts may fill once the turn is admitted
	mayUse   func(Name) bool // reports whether the named pod can serve the turn

	countedIn unions
}

// blocksOf returns the hashes of the blocks of req's prompt, with the first headBlocks blocks as one. The hashes are salted
// with the name of the adapter or model, because an engine caches the text of each adapter separately.
func blocksOf(req *core.Request) []uint32 {
	salt := uint32(prefix.Salt(req))
	hashes := req.Prefix[headBlocks-1:]
	blocks := make([]uint32, len(hashes))
	for i, hash := range hashes {
		blocks[i] = uint32(hash) ^ salt
	}
	return blocks
}

// anchor returns the hash by which the conversation's next turn finds t. It is that of the second-to-last block, because
// clients often rewrite the very end of a prompt.
func (t *Turn) anchor() uint32 { return t.blocks[len(t.blocks)-2] }

func (t *Turn) isLong() bool   { return t.Tokens >= longTokens }
func (t *Turn) hasEnded() bool { return t.Phase >= served }

func (t *Turn) pause() time.Duration { return time.Duration(t.PauseMillis) * time.Millisecond }

// isActive reports whether the turn belongs to a conversation that is expected to go on.
func (t *Turn) isActive(now time.Time) bool {
	isExpected := !t.hasEnded() || now.Sub(t.since) < min(max(minActive, 2*t.pause()), maxActive)
	return t.PauseMillis > 0 && isExpected
}

// isNewcomer reports whether t may be the first turn here of a long conversation, such as one whose region was lost. Such a
// turn may also be a single document that nothing follows. Newcomers are therefore summed apart from the active
// conversations, and cannot by themselves make the caches count as full.
func (t *Turn) isNewcomer(now time.Time) bool {
	mayGoOn := t.Phase == served && now.Sub(t.since) < placeKept
	isPending := mayGoOn || !t.hasEnded()
	return t.PauseMillis == 0 && t.isLong() && isPending
}

// isProtected reports whether t, a placed turn, keeps its place in the cache even if another turn needs the room.
func (t *Turn) isProtected(now time.Time) bool {
	if t.Phase == served {
		return t.isActive(now) && now.Sub(t.since) < placeKept
	}
	return t.Phase == queued || t.Phase == running
}

// wasSent reports whether t was sent to a pod or another region, and has not been dropped.
func (t *Turn) wasSent() bool { return t.Phase != dropped && t.Phase > queued }

// follow makes t the turn that comes after last in a conversation. t inherits the pod and region of last and, unless t adds
// very much text, the conversation's place in the cache and the length of its pauses.
func (t *Turn) follow(now time.Time, last *Turn) {
	t.Tokens = clampTokens(int64(t.Bytes) * int64(last.Tokens) / int64(max(1, last.Bytes)))
	t.Pod = last.Pod
	t.Region = last.Region
	if t.Tokens >= last.Tokens+longTokens {
		return // with this much new text, t counts as a new conversation, which no engine has accepted yet
	}
	t.Placed = last.Placed && t.isLong() == last.isLong() // a conversation that becomes long must be admitted first
	t.resident = t.Placed
	t.PauseMillis = last.PauseMillis - last.PauseMillis/32
	pause := now.Sub(last.since)
	switch isRetry := t.Bytes == last.Bytes; {
	case isRetry && last.Phase == dropped && pause < LongestHold:
		t.since = last.since // a retry keeps its place in line, or a client with a short timeout would never reach the front
	case !isRetry && pause <= maxActive && last.wasSent():
		t.PauseMillis = max(t.PauseMillis, uint32(max(1, pause.Milliseconds())))
	}
}

// releaseRoom gives up the reservation or the position in line of t, which will not start in this region. A place that the
// conversation already had when t arrived is kept.
func (t *Turn) releaseRoom() {
	t.Placed = t.Placed && t.resident
	if t.homeless {
		t.Pod = 0
	}
}

func clampTokens(tokens int64) uint32 { return uint32(min(max(1, tokens), 1<<30)) }
