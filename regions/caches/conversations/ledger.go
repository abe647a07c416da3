package conversations

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
)

const (
	// UpdateEvery is the interval at which the caller should call [Ledger.Update].
	UpdateEvery = 250 * time.Millisecond

	// These bound a ledger's memory. maxTurns is the most ended turns that the ledger remembers, and maxIdle is the most of
	// those that are neither active nor placed in a cache. The oldest turns are forgotten first.
	maxIdle  = 4096
	maxTurns = 1 << 15

	// assumedTokensPerByte converts a prompt's bytes to tokens until an engine has reported the token count of a prompt.
	assumedTokensPerByte = 0.25
)

// Pod describes the prefix cache of a pod that is in rotation, which means that the pod takes requests.
type Pod struct {
	Name   Name
	Tokens int64 // the estimated size of the pod's cache, or 0 if the size is unknown
	Proven int64 // the number of tokens that the cache is known to hold
	// EvictsAt is the depth beyond which text is taken as lost, or 0; see [cachesize.Estimate.Evicts]. Like the meter, it covers
	// all the models that share the cache.
	EvictsAt int64
	// Meter measures the cache's real size. If it is not nil, the ledger reports to it each turn that any agent sends the pod.
	Meter *cachesize.Estimator
}

// Sharing returns p with its cache sizes reduced to one model's part, for a cache that several models use. own is the
// tokens of that model's conversations, and others is the tokens of the other models' conversations.
//
// Tokens becomes the room that the other models leave, or the model's present share of the cache if that is more. Proven
// becomes only the present share, because the conversations of all the models grow when another region is lost.
func (p Pod) Sharing(own, others float64) Pod {
	if others == 0 {
		return p
	}
	share := own / (own + others)
	if p.Tokens > 0 {
		p.Tokens = max(1, p.Tokens-int64(others), int64(share*float64(p.Tokens)))
	}
	p.Proven = int64(share * float64(p.Proven))
	return p
}

// cache records which turns use one pod's prefix cache, as three nested sets. placed has every turn with a place in the
// cache, protected has those of them that must not lose their places, and busy has those whose requests are queued or
// running.
type cache struct {
	Pod
	placed    union // the turns whose contexts the cache is expected to hold
	protected union // the placed turns whose contexts must not be evicted
	busy      union // the placed turns that are running or about to run

	first   *Turn // the held turn that is first in line for room in this cache, or nil
	awaited int64 // the total tokens of the held turns that are in line for this cache
}

// Ledger holds the conversations of one model in one region. The zero value is an empty ledger without pods.
type Ledger struct {
	overflow Overflow
	caches   []*cache
	byPod    map[Name]*cache
	size     int64 // the total tokens of all caches, or 0 if the size of any cache is unknown

	turns    []*Turn // in order of arrival
	byID     map[uint64]*Turn
	byAnchor map[uint32]*Turn

	here, elsewhere union            // the active conversations in this region, and those that have moved away
	low             union            // the active conversations in this region that have low priority
	newcomers       union            // long turns that may begin a conversation; see Turn.isNewcomer
	holdings        map[uint32]int64 // the protected tokens of each sender, as of the last update
	mostHeld        int64            // the most protected tokens that any one sender has
	moving          map[Name]int64   // by region, the tokens just moved there, which its status does not include yet
	demand          demand
	tokensPerByte   float64
	changed         bool // a turn is due to be sent to the peers
}

// Update brings the ledger up to date with the time, the model's [Overflow] setting and the model's current pods. It forgets
// old turns, and admits the held turns for which there is now room.
func (l *Ledger) Update(now time.Time, overflow Overflow, pods []Pod) {
	l.overflow = overflow
	l.setPods(pods)
	l.forgetOld(now)
	clear(l.moving)
	for _, t := range l.turns {
		l.recount(now, t)
		l.countMove(now, t)
		l.changed = l.changed || t.isDue(now)
	}
	l.admitHeld(now)
	l.evict(now)
}

func (l *Ledger) setPods(pods []Pod) {
	if slices.EqualFunc(l.caches, pods, func(c *cache, p Pod) bool { return c.Pod == p }) {
		return
	}
	known := l.byPod
	l.byPod = make(map[Name]*cache, len(pods))
	l.caches = nil
	l.size = 0
	for _, p := range pods {
		c := cmp.Or(known[p.Name], new(cache))
		c.Pod = p
		l.byPod[p.Name] = c
		l.caches = append(l.caches, c)
		l.size += p.Tokens
	}
	if slices.ContainsFunc(pods, func(p Pod) bool { return p.Tokens == 0 }) {
		l.size = 0
	}
}

// forgetOld removes the ended turns that are too old, too many or superseded by a later turn. It also removes the
// unfinished turns that a peer has stopped reporting.
func (l *Ledger) forgetOld(now time.Time) {
	var idle, ended int
	for _, t := range slices.Backward(l.turns) {
		if t.gone || !t.hasEnded() {
			if !t.own && now.Sub(t.synced) > peerSilence && !t.gone {
				l.remove(t)
				l.meter(t)
			}
			continue
		}
		ended++
		isIdle := t.countedIn == unions{}
		if isIdle {
			idle++
		}
		isSurplus := isIdle && idle > maxIdle
		isSuperseded := t.countedIn.active == nil && l.byAnchor[t.anchor()] != t
		if isSurplus || isSuperseded || ended > maxTurns || now.Sub(t.since) > remembered {
			l.remove(t)
		}
	}
	l.turns = slices.DeleteFunc(l.turns, func(t *Turn) bool { return t.gone })
}

// evict mirrors the engines' own eviction. While the placed turns of a cache exceed its size, the oldest turns that are not
// protected lose their places.
func (l *Ledger) evict(now time.Time) {
	if !l.KnowsSize() {
		return
	}
	for _, t := range l.turns {
		isEvictable := t.countedIn.placed != nil && t.countedIn.protected == nil
		if isEvictable && t.countedIn.placed.tokens > l.byPod[t.Pod].Tokens {
			t.Placed = false
			l.recount(now, t)
		}
	}
}

// recount updates the ledger's sums of memory after t has aged, or has changed its phase or pod. It makes t count in exactly
// the unions that now apply to t.
func (l *Ledger) recount(now time.Time, t *Turn) {
	var in unions
	switch {
	case t.isNewcomer(now):
		in.newcomer = &l.newcomers
	case !t.isActive(now):
	case t.Phase == away:
		in.active = &l.elsewhere
	default:
		in.active = &l.here
		if t.Class < core.ClassNormal {
			in.low = &l.low
		}
	}
	if c := l.byPod[t.Pod]; c != nil && t.Placed {
		in.placed = &c.placed
		if t.isProtected(now) {
			in.protected = &c.protected
		}
		if t.Phase == queued || t.Phase == running {
			in.busy = &c.busy
		}
	}
	t.countIn(in)
}

// enter moves t, an own turn, to the phase next, and marks the change to be sent to the peers.
func (l *Ledger) enter(now time.Time, t *Turn, next phase) {
	t.Phase = next
	t.synced = time.Time{}
	if next > queued {
		t.mayUse = nil // the function refers to the request, which the ledger must not keep in memory
	}
	l.changed = true
	l.recount(now, t)
	l.meter(t)
}

// lastTurn returns the previous turn of the conversation that a prompt with the given blocks continues, or nil if there is none.
func (l *Ledger) lastTurn(blocks []uint32) *Turn {
	for i, hash := range slices.Backward(blocks) {
		// The hashes are short, so the block before the anchor must match too.
		if t := l.byAnchor[hash]; t != nil && (len(t.blocks) == 2 || i > 0 && t.blocks[len(t.blocks)-3] == blocks[i-1]) {
			return t
		}
	}
	return nil
}

// insert adds t to the ledger. last is the previous turn of t's conversation, or nil. If last has ended, t replaces it.
func (l *Ledger) insert(t, last *Turn) {
	if l.byID == nil {
		l.byID = map[uint64]*Turn{}
		l.byAnchor = map[uint32]*Turn{}
		l.holdings = map[uint32]int64{}
		l.moving = map[Name]int64{}
	}
	if last != nil && last.hasEnded() {
		l.remove(last)
	}
	l.turns = append(l.turns, t)
	l.byID[t.ID] = t
	l.byAnchor[t.anchor()] = t
}

func (l *Ledger) remove(t *Turn) {
	if t.gone {
		return
	}
	t.gone = true
	t.countIn(unions{})
	delete(l.byID, t.ID)
	if l.byAnchor[t.anchor()] == t {
		delete(l.byAnchor, t.anchor())
	}
}

// KnowsSize reports whether the ledger has pods, and knows the size of every pod's cache. Otherwise the ledger makes no turn
// wait for room, and advises against no pod or region.
func (l *Ledger) KnowsSize() bool { return l.size > 0 }

// IsEmpty reports whether the ledger has no turn.
func (l *Ledger) IsEmpty() bool { return len(l.turns) == 0 }

// meter reports that t has started, finished or been dropped to the meter of t's pod, which measures the real size of the
// cache. A running turn that was removed because its agent stopped reporting counts as dropped.
func (l *Ledger) meter(t *Turn) {
	c := l.byPod[t.Pod]
	if c == nil {
		return
	}
	prompt := cachesize.Prompt{Blocks: t.blocks, TokensIn: t.tokensIn}
	switch {
	case t.Phase == running && !t.gone:
		c.Meter.Send(t.Sender, prompt)
	case t.Phase == served:
		c.Meter.Finish(prompt)
	case t.Phase == running, t.Phase == dropped:
		c.Meter.Drop(prompt)
	}
}

// Arrive adds a turn for a new request and returns the turn. [Ledger.Tracks] must be true for req, and id must be unique in the
// region. The caller must later call [Ledger.End] or [Ledger.Move] for the turn.
func (l *Ledger) Arrive(now time.Time, id uint64, sender uint32, req *core.Request) *Turn {
	t := &Turn{blocks: blocksOf(req), since: now, own: true}
	t.record = record{ID: id, Sender: sender, Class: req.Class, Bytes: uint32(req.PromptBytes)}
	t.Tokens = clampTokens(int64(float64(t.Bytes) * cmp.Or(l.tokensPerByte, assumedTokensPerByte)))
	last := l.lastTurn(t.blocks)
	if last != nil {
		t.follow(now, last)
	}
	if l.byPod[t.Pod] == nil {
		t.homeless = true
		t.resident = false
		t.Placed = false
	}
	l.insert(t, last)
	l.enter(now, t, queued)
	return t
}

// Waiting returns the turn with the given id if that turn has neither started nor ended. Otherwise it returns nil.
func (l *Ledger) Waiting(id uint64) *Turn {
	if t := l.byID[id]; t != nil && t.Phase <= queued {
		return t
	}
	return nil
}

// Start records that a turn has been sent to a pod.
func (l *Ledger) Start(now time.Time, t *Turn, pod Name) {
	t.Pod = pod
	t.Region = 0
	t.Placed = true
	l.enter(now, t, running)
}

// End records that the request of t has ended with the outcome out, whether or not it has started. If a pod has served the
// request, the context normally keeps its place for the conversation's next turn.
func (l *Ledger) End(now time.Time, t *Turn, out *core.Outcome) {
	if t.Phase != running {
		t.releaseRoom()
		l.enter(now, t, dropped)
		return
	}
	t.since = now
	wasInterrupted := out.End == core.EndClientGone && t.resident
	if out.End != core.EndServed && !wasInterrupted {
		t.Placed = false // a prompt that the pod has rejected must take no room, whatever its size
		t.PauseMillis = 0
		l.enter(now, t, dropped)
		return
	}
	t.Placed = t.Placed && !l.mustYield(now, t)
	if out.PromptTokens > 0 {
		t.countIn(unions{})
		t.Tokens = clampTokens(int64(out.PromptTokens))
		l.learnDensity(t)
		if c := l.byPod[t.Pod]; c != nil {
			c.Meter.Report(t.blocks, int64(out.CachedTokens))
		}
	}
	l.enter(now, t, served)
}

// learnDensity updates the ledger's mean tokens per byte from t, whose tokens an engine has counted. The mean estimates the
// size of a conversation's first turn. Each sample is clamped, so that one client's images or unusual text cannot make
// other clients' short prompts seem long.
func (l *Ledger) learnDensity(t *Turn) {
	sample := min(max(float64(t.Tokens)/float64(t.Bytes), 1.0/6), 1.0/3)
	mean := cmp.Or(l.tokensPerByte, sample)
	l.tokensPerByte = mean + (sample-mean)/16
}
