package scorecard

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// Entrance is how a key's calls reach the region's gateways.
type Entrance string

// The entrances.
const (
	AnyGateway Entrance = "any gateway"
	OneGateway Entrance = "one gateway"
	Forwarded  Entrance = "forwarded" // by a region that lacks the model, to any gateway
)

// Order is how the gateways' queues choose between keys.
type Order uint8

// The orders.
const (
	ByWork  Order = iota
	ByTurns       // one request each, as when no requests are counted
)

// tenant is an API key, or a team, whose calls are of one size.
type tenant struct {
	number         int
	keys           int // of a team, which take turns; 0 for a key without a team
	sent           int
	prompt, tokens int
	entrance       Entrance
	// asks is its demand, as a part of an equal share of the pods. With 0, the key floods them.
	asks float64
}

func (k *tenant) String() string {
	return fmt.Sprintf("tenant %d (%d keys, %d+%d tokens, asks %.1f, %s)", k.number, max(1, k.keys), k.prompt, k.tokens, k.asks, k.entrance)
}

// nextKey returns the key and team of the tenant's next call.
func (k *tenant) nextKey() (key, team string) {
	name := strconv.Itoa(k.number)
	if k.keys == 0 {
		return name, ""
	}
	k.sent++
	return name + "-" + strconv.Itoa(k.sent%k.keys), name
}

func (k *tenant) draw(rng *rand.Rand, w Workload) call {
	tokens := int(float64(k.tokens) * (0.75 + rng.Float64()/2))
	return call{tenant: k, prompt: k.prompt, tokens: tokens, streamed: rng.Float64() < w.Streamed}
}

// Contest is a workload in which keys compete for one model.
type Contest struct {
	Workload
	Policy  Policy
	tenants []*tenant
}

func (c Contest) String() string {
	return fmt.Sprintf("seed %d: tells %s, slots %v, kv %d, %.0f%% streamed, %d gateways, %v",
		c.Seed, c.Tells, c.Slots, c.KVPerSlot, 100*c.Streamed, c.Gateways, c.tenants)
}

const shortestAnswer, longestAnswer = 10, 1000

// GenerateContest returns two to ten keys whose calls differ up to a hundredfold in length. At least one key floods the
// pods, and at least one asks for less than its share.
func GenerateContest(seed uint64) Contest {
	rng := rand.New(rand.NewPCG(seed, 4))
	c := Contest{Workload: Workload{
		Seed: seed, Engine: Continuous, Models: 1, Event: NoEvent, Step: 20 * time.Millisecond, Distance: time.Millisecond / 4,
		Tells:     oneOf(rng, TellsGauges, TellsGauges, TellsGauges, TellsConfig, TellsNothing),
		Slots:     slices.Repeat([]int{oneOf(rng, 4, 8, 16)}, oneOf(rng, 1, 2, 4)),
		KVPerSlot: 4000,
		Streamed:  oneOf(rng, 0, 0.5, 1, 1),
		Gateways:  oneOf(rng, 1, 2, 4),
	}}
	c.Policy = Untuned
	if c.Tells == TellsNothing {
		c.Policy = TrueSlots // otherwise much of the backlog may wait inside the pods, in order of arrival
	}
	promptsDiffer := oneOf(rng, false, true)
	entrance := oneOf(rng, AnyGateway, OneGateway, Forwarded)
	for i := range 2 + rng.IntN(9) {
		length := math.Pow(longestAnswer/shortestAnswer, oneOf(rng, 0, 1, rng.Float64()))
		k := &tenant{number: i, prompt: 200, tokens: int(shortestAnswer * length), entrance: oneOf(rng, AnyGateway, entrance, entrance)}
		if promptsDiffer {
			k.prompt = int(50 * length)
		}
		floods := i == 0 || i > 1 && rng.IntN(2) == 0
		if !floods {
			k.asks = oneOf(rng, 0.2, 0.5, 0.9)
		}
		c.tenants = append(c.tenants, k)
	}
	return c
}

// GenerateTeamContest is like [GenerateContest] for teams of 1 to 50 keys. The first team, which floods the pods, has the most.
func GenerateTeamContest(seed uint64) Contest {
	const mostKeys = 50
	rng := rand.New(rand.NewPCG(seed, 99))
	c := GenerateContest(seed)
	for _, k := range c.tenants {
		k.keys = oneOf(rng, 1, 1, 2, 7, 1+rng.IntN(mostKeys))
	}
	c.tenants[0].keys = mostKeys
	return c
}

// Division is what the keys of a contest got.
type Division struct {
	// Got holds the part of each key's calls that ended while the floods lasted. It means nothing for a key that floods.
	Got []float64
	// Throughput is the completed work, as a part of the pods' capacity.
	Throughput float64
}

// Divide runs a contest in virtual time.
func (c Contest) Divide(order Order) Division {
	longest := c.Step * time.Duration(slices.MaxFunc(c.tenants, func(a, b *tenant) int { return a.tokens - b.tokens }).tokens)
	lastCall := max(time.Minute, 20*longest)
	end := lastCall + 2*longest
	r := newRun(c.Workload)
	r.options.TakesTurns = order == ByTurns
	r.options.Forward = slices.ContainsFunc(c.tenants, func(k *tenant) bool { return k.entrance == Forwarded })
	r.addProxies(c.Policy)
	asked := make([]float64, len(c.tenants))
	capacity := make([]float64, len(c.tenants))
	for i, k := range c.tenants {
		rng := rand.New(rand.NewPCG(c.Seed, uint64(5+i)))
		draw := func(int) call { return k.draw(rng, c.Workload) }
		capacity[i] = float64(len(c.Slots)) * c.podRate(c.Slots[0], draw)
		if k.asks == 0 {
			r.flood(rng, draw)
			continue
		}
		asked[i] = max(1, math.Floor(k.asks*capacity[i]/float64(len(c.tenants))*lastCall.Seconds()))
		for n := range int(asked[i]) {
			at := time.Duration((float64(n) + rng.Float64()) / asked[i] * float64(lastCall))
			r.clock.After(at, func() { r.call(draw(n), func() {}) })
		}
	}
	r.pass(end)
	d := Division{Got: make([]float64, len(c.tenants))}
	for _, o := range r.outcomes {
		if i := o.tenant.number; !o.failed {
			d.Got[i] += 1 / max(1, asked[i])
			d.Throughput += 1 / capacity[i] / end.Seconds()
		}
	}
	return d
}

// flood keeps twice as many calls open as the pods have slots.
func (r *run) flood(rng *rand.Rand, draw func(int) call) {
	var work func()
	work = func() { r.call(draw(0), func() { r.clock.After(time.Millisecond, work) }) }
	for range 2 * r.totalSlots() {
		r.clock.After(time.Duration(rng.Int64N(int64(10*time.Second))), work)
	}
}
