package scorecard

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// Crowd describes coding agents, and others beside them, on pods with the speed of [gpu.H100s]. Zero fields have defaults.
type Crowd struct {
	Seed           uint64
	Fill           float64 // the agents' contexts as a share of all caches
	Pods, Gateways int
	CacheTokens    int // of one pod
	Offloads       bool
	Claims         float64 // as in [Workload]
	Event          Event
	Timeout        time.Duration

	LongestPause time.Duration
	Turns        int // after which a conversation ends
	Tools        int // tokens with which all agents' prompts begin
	LoneAgents   int // have a key each, while the others then share one

	Chats, Documents float64 // single requests per second
	People           int     // have short conversations with long pauses
}

// The kinds of user in a crowd.
const (
	agentUser    = "agents"
	loneUser     = "lone agents"
	chatUser     = "chats"
	documentUser = "documents"
	personUser   = "people"
)

const (
	meanContext = 100_000
	crowdWarmUp = 10 * time.Minute
	crowdLasts  = 40 * time.Minute
)

// crowdRun is a run whose users each wait for an answer before their next turn.
type crowdRun struct {
	*run
	crowd         Crowd
	users         int
	conversations uint64
	agents        int // how many are at work
}

func (c Crowd) begin(overflow conversations.Overflow) *crowdRun {
	const slots = 256
	w := Workload{
		Seed: c.Seed, Engine: Continuous, Tells: TellsGauges, Hardware: gpu.H100s, Offloads: c.Offloads, Claims: c.Claims, Overflow: overflow,
		Slots: slices.Repeat([]int{slots}, cmp.Or(c.Pods, 2)), KVPerSlot: cmp.Or(c.CacheTokens, 2_237_040) / slots,
		Distance: time.Millisecond, Models: 1, Event: c.Event, Timeout: c.Timeout, Gateways: cmp.Or(c.Gateways, 1),
	}
	r := &crowdRun{run: newRun(w), crowd: c}
	r.addProxies(Untuned)
	r.agents = int(math.Round(c.Fill * float64(len(w.Slots)*w.kv(slots)) / meanContext))
	for range r.agents {
		r.addAgent(agentUser, 2*time.Minute)
	}
	for range c.LoneAgents {
		r.addAgent(loneUser, 2*time.Minute)
	}
	for range c.People {
		r.addPerson()
	}
	r.addSingles(chatUser, c.Chats, 1000)
	r.addSingles(documentUser, c.Documents, 40_000)
	return r
}

// newUser returns a user's source of chance, and what all the user's calls have in common.
func (r *crowdRun) newUser(kind string) (*rand.Rand, call) {
	r.users++
	key := &tenant{number: r.users}
	if kind == agentUser && r.crowd.LoneAgents > 0 {
		key.number = 0
	}
	return rand.New(rand.NewPCG(r.Seed, uint64(100+r.users))), call{streamed: true, tenant: key, user: kind}
}

func around(rng *rand.Rand, median, sigma float64) float64 {
	return median * math.Exp(sigma*min(3, rng.NormFloat64()))
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// restart makes c the first turn of a conversation.
func (r *crowdRun) restart(c *call, prompt float64) {
	r.conversations++
	c.conversation = r.conversations
	c.history = 0
	c.prompt = max(c.shared+100, int(prompt))
}

// grow makes c the next turn of its conversation.
func (c *call) grow(tokens float64) {
	c.history = c.prompt - c.shared
	c.prompt += 64 + int(tokens)
}

// addAgent starts an agent whose sizes and pauses resemble those of recorded coding agents.
func (r *crowdRun) addAgent(kind string, within time.Duration) {
	const compactedAt = 180_000
	rng, c := r.newUser(kind)
	number := r.users
	c.document = 1
	c.shared = r.crowd.Tools
	r.restart(&c, meanContext*(0.3+1.4*rng.Float64()))
	left := 1 + rng.IntN(cmp.Or(r.crowd.Turns, 100))
	var turn func()
	turn = func() {
		if kind == agentUser && number > r.agents {
			r.clock.After(time.Minute, turn)
			return
		}
		left--
		switch {
		case left < 0:
			left = cmp.Or(r.crowd.Turns, int(around(rng, 45, 1)))
			r.restart(&c, min(compactedAt, around(rng, oneOf(rng, 20_000.0, 100_000), 0.25)))
		case c.prompt > compactedAt:
			r.restart(&c, around(rng, 35_000, 0.3))
		default:
			c.grow(around(rng, 650, 1.3))
		}
		c.tokens = 1 + int(around(rng, 220, 1.1))
		pause := min(seconds(3+around(rng, 8, 1.9)), cmp.Or(r.crowd.LongestPause, time.Minute))
		r.call(c, func() { r.clock.After(pause, turn) })
	}
	r.clock.After(seconds(within.Seconds()*rng.Float64()), turn)
}

func (r *crowdRun) addPerson() {
	rng, c := r.newUser(personUser)
	var turn func()
	turn = func() {
		if c.conversation == 0 || rng.IntN(7) == 0 {
			r.restart(&c, around(rng, 1500, 1))
		}
		c.grow(float64(c.tokens))
		c.tokens = 1 + int(around(rng, 350, 0.6))
		r.call(c, func() { r.clock.After(seconds(around(rng, 40, 0.3)), turn) })
	}
	r.clock.After(seconds(120*rng.Float64()), turn)
}

func (r *crowdRun) addSingles(kind string, perSecond, prompt float64) {
	if perSecond == 0 {
		return
	}
	rng, c := r.newUser(kind)
	c.tokens = 150
	var send func()
	send = func() {
		c.prompt = int(prompt * (0.5 + rng.Float64()))
		r.call(c, func() {})
		r.clock.After(seconds(rng.ExpFloat64()/perSecond), send)
	}
	r.clock.After(time.Second, send)
}

// Experience is what one kind of user has got.
type Experience struct {
	PerSecond, HitRate float64
	Failures           int
	Median, P99        time.Duration // to the first token
}

// Play returns the experience of each kind of user under a setting, and the longest wait for room in a cache.
func (c Crowd) Play(overflow conversations.Overflow) (map[string]Experience, time.Duration) {
	r := c.begin(overflow)
	r.pass(crowdWarmUp)
	r.apply(c.Event)
	r.outcomes = nil
	r.pass(crowdLasts)
	all := map[string]Experience{}
	for _, kind := range []string{agentUser, loneUser, chatUser, documentUser, personUser} {
		if e := r.experience(kind, crowdLasts); e != (Experience{}) {
			all[kind] = e
		}
	}
	return all, r.longestHold
}

func (r *run) experience(kind string, over time.Duration) (e Experience) {
	var waits []time.Duration
	var prompts, cached int
	for _, o := range r.outcomes {
		switch {
		case o.user != kind:
		case o.failed:
			e.Failures++
		default:
			waits = append(waits, o.first)
			prompts += o.prompt
			cached += o.cached
		}
	}
	if len(waits) == 0 {
		return e
	}
	slices.Sort(waits)
	e.PerSecond = float64(len(waits)) / over.Seconds()
	e.HitRate = float64(cached) / float64(prompts)
	e.Median = waits[len(waits)/2]
	e.P99 = waits[len(waits)*99/100]
	return e
}
