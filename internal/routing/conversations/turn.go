package conversations

import (
	"cmp"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// countedBytes is the size of the shortest prompt that is counted, about 8,000 tokens. A shorter one is quickly read again.
	countedBytes = 32_000

	// longTokens is the size of the shortest prompt that is moved or held back.
	longTokens = 32_000

	// headBlocks is the number of a prompt's first blocks, about 14 KB, that count as one block.
	headBlocks = 48

	// placeKept is for how long after a turn a conversation is sure of its place. That covers three of four pauses of a coding agent.
	placeKept = 30 * time.Second

	// No client says that its conversation has ended. A conversation is active for twice its recent pauses, within these bounds.
	minActive = placeKept
	maxActive = 2 * time.Minute

	// remembered is for how long after a turn its conversation returns to the same pod or region.
	remembered = 10 * time.Minute
)

// Counts reports whether a [Ledger] counts a request.
func Counts(req *regions.Request) bool {
	return req.PromptBytes >= countedBytes && len(req.Prefix) > headBlocks && !req.Aside
}

// Name is the hash by which all agents know a pod, a region or a model. Zero names nothing.
type Name uint32

// NameOf returns the Name of an ID.
func NameOf[ID ~string](id ID) Name { return Name(xxhash.Sum64String(string(id))) | 1 }

// phase is how far a turn has come.
type phase uint8

const (
	held    phase = iota // waits for room in a cache
	queued               // waits at most for a slot
	running              // on a local pod
	served               // has ended on a local pod
	dropped              // has ended without a response
	away                 // was sent to another region
)

// record is the part of a turn that agents exchange. Its layout is a wire format.
type record struct {
	ID     uint64
	Sender uint32
	Pod    Name // where it runs, has run or waits to run
	Region Name // where its conversation has moved to, if anywhere
	Tokens uint32
	Bytes  uint32
	// PauseMillis is about the longest of the conversation's recent pauses. It is 0 until a turn has soon followed another.
	PauseMillis uint32
	Class       regions.Class
	Phase       phase
	Placed      bool // Pod's cache has the context, or has room reserved for it
	Moving      bool // Region has had no earlier turn
}

// Turn is a request, and after its end the pause until the conversation's next request.
type Turn struct {
	record
	blocks []uint32
	since  time.Time // its arrival, or its end if it was served or sent away
	synced time.Time // when it was last sent to the peers, or heard from one; zero while a change is unsent
	own    bool      // this agent has received it
	gone   bool      // it has left the ledger

	// These are set only for own turns.
	resident bool            // it arrived while its conversation had a place
	homeless bool            // no pod in rotation has served its conversation
	usable   float64         // see Ledger.usableFor
	mayUse   func(Name) bool // reports whether a pod can serve it

	countedIn unions
}

// blocksOf returns the hashes that stand for a prompt. Each adapter has its own cached text.
func blocksOf(req *regions.Request) []uint32 {
	salt := uint32(NameOf(cmp.Or(req.Adapter, req.Model)))
	hashes := req.Prefix[headBlocks-1:]
	blocks := make([]uint32, len(hashes))
	for i, hash := range hashes {
		blocks[i] = uint32(hash) ^ salt
	}
	return blocks
}

// anchor returns the block by which the next turn finds this one. Clients often rewrite the very end of a prompt.
func (t *Turn) anchor() uint32 { return t.blocks[len(t.blocks)-2] }

func (t *Turn) isLong() bool   { return t.Tokens >= longTokens }
func (t *Turn) hasEnded() bool { return t.Phase >= served }

func (t *Turn) pause() time.Duration { return time.Duration(t.PauseMillis) * time.Millisecond }

// isActive reports whether the turn belongs to a conversation that is expected to go on.
func (t *Turn) isActive(now time.Time) bool {
	isExpected := !t.hasEnded() || now.Sub(t.since) < min(max(minActive, 2*t.pause()), maxActive)
	return t.PauseMillis > 0 && isExpected
}

// isNewcomer reports whether the turn may be the first of a long conversation, such as one whose region was lost. It makes admission
// cautious only while other conversations fill the caches, since it may also be a single document.
func (t *Turn) isNewcomer(now time.Time) bool {
	mayGoOn := t.Phase == served && now.Sub(t.since) < placeKept
	isPending := mayGoOn || !t.hasEnded()
	return t.PauseMillis == 0 && t.isLong() && isPending
}

// isProtected reports whether a placed turn keeps its place even if the room is needed.
func (t *Turn) isProtected(now time.Time) bool {
	if t.Phase == served {
		return t.isActive(now) && now.Sub(t.since) < placeKept
	}
	return t.Phase == queued || t.Phase == running
}

// wasSent reports whether a pod or region has the turn, and has not rejected it.
func (t *Turn) wasSent() bool { return t.Phase != dropped && t.Phase > queued }

// follow makes t the next turn of a conversation.
func (t *Turn) follow(now time.Time, last *Turn) {
	t.Tokens = clampTokens(int64(t.Bytes) * int64(last.Tokens) / int64(max(1, last.Bytes)))
	t.Pod = last.Pod
	t.Region = last.Region
	if t.Tokens >= last.Tokens+longTokens {
		return // so much new text counts as a new conversation, which an engine has yet to accept
	}
	t.Placed = last.Placed && t.isLong() == last.isLong() // a conversation is admitted when it becomes long
	t.resident = t.Placed
	t.PauseMillis = last.PauseMillis - last.PauseMillis/32
	pause := now.Sub(last.since)
	switch isRetry := t.Bytes == last.Bytes; {
	case isRetry && last.Phase == dropped && pause < LongestHold:
		t.since = last.since // a client with a short timeout would otherwise never reach the front
	case !isRetry && pause <= maxActive && last.wasSent():
		t.PauseMillis = max(t.PauseMillis, uint32(max(1, pause.Milliseconds())))
	}
}

// releaseRoom gives up what was reserved or awaited for a turn that will not start here.
func (t *Turn) releaseRoom() {
	t.Placed = t.Placed && t.resident
	if t.homeless {
		t.Pod = 0
	}
}

func clampTokens(tokens int64) uint32 { return uint32(min(max(1, tokens), 1<<30)) }
