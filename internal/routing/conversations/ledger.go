package conversations

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/cachesize"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// UpdateEvery is the interval for [Ledger.Update].
	UpdateEvery = 250 * time.Millisecond

	// maxIdle bounds the remembered turns that take no room, and maxTurns all those that have ended. The oldest are forgotten first.
	maxIdle  = 4096
	maxTurns = 1 << 15

	// assumedTokensPerByte applies until an engine has counted a prompt.
	assumedTokensPerByte = 0.25
)

// Pod is a pod in rotation.
type Pod struct {
	Name   Name
	Tokens int64 // that its cache holds, or 0 if that is unknown
	Proven int64 // that its cache is known to hold
	// Meter, if not nil, is told of each turn that the pod gets from any agent.
	Meter *cachesize.Meter
}

// Sharing returns the pod as one of several models that use its cache. own and others are the tokens of their conversations. The
// model may use the room that the others leave. But when a region is lost, all of them grow, so it can count only on its present share.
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

// cache is the use of a pod's cache. Each union is a part of the one before.
type cache struct {
	Pod
	placed    union // what it is expected to have
	protected union // what must not be evicted
	busy      union // the turns that run or are about to

	first   *Turn // the held turn that gets its next room
	awaited int64 // the tokens of all turns that are held for it
}

// Ledger holds the conversations of one model in one region. The zero value knows no pod.
type Ledger struct {
	overflow Overflow
	caches   []*cache
	byPod    map[Name]*cache
	size     int64 // of all caches, or 0 if that of any is unknown

	turns    []*Turn // in order of arrival
	byID     map[uint64]*Turn
	byAnchor map[uint32]*Turn

	here, elsewhere union            // the active conversations
	low             union            // the part of here that has low priority
	newcomers       union            // see Turn.isNewcomer
	holdings        map[uint32]int64 // the protected tokens of each sender, as of the last update
	mostHeld        int64            // of holdings
	moving          map[Name]int64   // see Turn.isMoving
	tokensPerByte   float64
	changed         bool // a turn is due to be shared
}

// Update applies the passing of time, the model's setting and its pods, and admits the held turns that have room.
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

// evict takes the places of the oldest unprotected turns in overfull caches, as the engines do.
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

// recount makes a turn count where its state says.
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
		if t.Class < regions.ClassNormal {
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

// enter moves an own turn to a phase.
func (l *Ledger) enter(now time.Time, t *Turn, next phase) {
	t.Phase = next
	t.synced = time.Time{}
	if next > queued {
		t.mayUse = nil // it refers to the request
	}
	l.changed = true
	l.recount(now, t)
	l.meter(t)
}

// lastTurn returns the turn whose prompt a new one continues, or nil.
func (l *Ledger) lastTurn(blocks []uint32) *Turn {
	for i, hash := range slices.Backward(blocks) {
		if t := l.byAnchor[hash]; t != nil && len(t.blocks)-2 == i {
			return t
		}
	}
	return nil
}

// insert adds a turn in the place of its conversation's last one, which may be nil.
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

// KnowsSize reports whether the size of the caches is known.
func (l *Ledger) KnowsSize() bool { return l.size > 0 }

// IsEmpty reports whether the ledger has no turn.
func (l *Ledger) IsEmpty() bool { return len(l.turns) == 0 }

// meter tells the meter of a turn's pod that the turn has entered its phase, or that its agent has fallen silent.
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

// Arrive adds a request that [Counts]. id must be unique in the region. The caller must later call [Ledger.End] or [Ledger.Move].
func (l *Ledger) Arrive(now time.Time, id uint64, sender uint32, req *regions.Request) *Turn {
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

// Waiting returns the turn with an ID if it has neither started nor ended, and otherwise nil.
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

// End records that a turn has ended, whether or not it has started.
func (l *Ledger) End(now time.Time, t *Turn, out *regions.Outcome) {
	if t.Phase != running {
		t.releaseRoom()
		l.enter(now, t, dropped)
		return
	}
	t.since = now
	wasInterrupted := out.End == regions.EndClientGone && t.resident
	if out.End != regions.EndServed && !wasInterrupted {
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
	}
	l.enter(now, t, served)
}

// learnDensity updates the estimate for first turns. The bounds keep one client's images or odd text from making
// others' short prompts seem long.
func (l *Ledger) learnDensity(t *Turn) {
	sample := min(max(float64(t.Tokens)/float64(t.Bytes), 1.0/6), 1.0/3)
	mean := cmp.Or(l.tokensPerByte, sample)
	l.tokensPerByte = mean + (sample-mean)/16
}
