package director

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// The base values of the planner's feedback loops. Journals replay only with the values in this file that wrote them.
const (
	// TurnEvery is the rotation interval: how long a shared resolver (one that sends no client subnet) in a cell that is
	// split among regions gets the same answer. It is the lowest TTL that resolvers honor.
	TurnEvery = 5 * time.Second

	// supplyTarget is the utilization at which clients start to overflow to other regions. Below it queues stay short
	// under bursty arrivals, and the headroom absorbs failover traffic.
	supplyTarget = 850_000 // millionths

	// noiseSigmas is how far a region's observed share of requests may differ from its expected share before plans
	// correct for the difference. It is in standard deviations of the sampling noise.
	noiseSigmas = 2
)

// Smoothing and deviations.
const (
	// calmWindow is the longest time constant of the average load. For requests of 5 s it leaves a third of the noise.
	calmWindow = 6 * TurnEvery

	// fallTime is the time constant of a falling load where plans follow a rise at once. Clients that returned as fast
	// as they left would fill the region again, about every 25 s.
	fallTime = 2 * TurnEvery

	// failoverTime is how long plans follow the load closely after a region is lost: about until new pods have started.
	failoverTime = 4 * calmWindow

	// surgeSigmas is the change, in standard deviations, that is not put down to chance. Load is sampled every second,
	// and would exceed noiseSigmas about once a minute.
	surgeSigmas = noiseSigmas + 1

	// longWait is the queue wait which shows that spillover does not keep up. Gateways spill over at half of it.
	longWait = time.Second

	// countLifetime is the time constant of the agents' decaying request counts: their half-life of 20 s divided by
	// ln 2.
	countLifetime = 29 * time.Second
)

// The apex. Shares are in millionths.
const (
	// minCellRequests is the number of recent requests, in thousandths, from which a cell's own counts alone say which
	// models it uses. That is about one in 3 s. A few stray requests therefore move no one.
	minCellRequests = 10_000

	// A cell's clients begin to go directly to another region when that saves a hop for directFrom of their requests, and
	// all do at directAll. Below a half, the move would lengthen more requests than it shortens.
	directFrom, directAll = 500_000, 650_000

	// A full, slow or failing model moves none of a cell's clients if it has ignoredUse of the requests and work of the
	// cell's main model, and leaves its requests to spillover. From fullUse, it moves as many as its own name does.
	ignoredUse, fullUse = 60_000, 120_000
)

// Load shedding.
const (
	// shedWithin is the width of the ramp: the range of excess load over which a region's share of new clients falls to
	// zero. Its unit is the standard deviation of a full region's load, which is the square root of its slots. The ramp
	// is quadratic, because overreacting to a small excess causes oscillation. The width was tuned on a region of 144
	// slots, where it spans 22 percentage points of utilization. With 15 points, plans changed more under steady load;
	// with 25, surges queued longer. shedMost caps the width, in millionths of capacity, for small regions. Without the
	// cap, the backlog after a region loses most of its pods lasts a third longer.
	shedWithin, shedMost = 2.65, 300_000

	// shedSlots is the smallest capacity that sheds from its target load. In smaller regions moving even one resolver's
	// clients shifts too much of the load, so they begin one standard deviation later, when they have a queue.
	shedSlots = 40

	// shedGain is how many times its excess a region may shed beyond that excess, at a service time of TurnEvery.
	// That is above the whole ramp. It falls with the square of the service time. With 2, shares swing less under steady
	// load, but surges queue longer.
	shedGain = 5
)

// Speed and slowdown.
const (
	// ignoredRatio and fullRatio are thresholds for the ratio between a region's service time and the median
	// service time, in thousandths. Ratios up to ignoredRatio count as equal speed, since they occur with identical
	// GPUs: output lengths vary by continent, and a full batch is a third slower. Ratios of fullRatio or more count
	// in full.
	// Those between are interpolated.
	ignoredRatio, fullRatio = 1300, 2000

	// maxSpeedRatio caps the ratio. The fastest GPU in use for a model is about ten times as fast as the slowest.
	maxSpeedRatio = 10

	// A region's time to first token (TTFT) counts as equal to another's up to equalTTFT times as much, beyond chance, and in
	// full from slowTTFT times. A full batch alone adds up to half, and moving clients because of load would make them oscillate.
	equalTTFT, slowTTFT = 1.25, 1.6

	// Whole requests may take olderGPUs times as long as elsewhere before clients move, as they also may if speculative
	// decoding gains less on one region's texts. Of any further time, one part in durationPart counts, because
	// users notice a later first token more than a slower stream.
	olderGPUs, durationPart = 2, 10

	// ignoredSlowdown is the largest difference in TTFT that is ignored. The first token of a short prompt
	// waits for one decoding step, which takes that much longer on a busy pod.
	ignoredSlowdown core.Micros = 50_000

	// ignoredChange replaces ignoredSlowdown when a region can be compared only with its own past, since the
	// other regions may prove no faster.
	ignoredChange core.Micros = 250_000

	// maxUnconfirmed caps the advantage that the fastest region gets on its own word, if a third region is
	// there to confirm it and does not. A false report can therefore attract only clients from nearby.
	maxUnconfirmed core.Micros = 100_000

	// trialOneIn is the fraction of a slow region's clients that it keeps, so that it goes on measuring itself.
	trialOneIn = 64
)

// TTLs and closing connections.
const (
	// unstableTTL caps the TTL while clients may have to move soon.
	unstableTTL = 2 * TurnEvery

	// minTTL is the lowest TTL that plans rely on. Many resolvers ignore lower ones.
	minTTL = TurnEvery

	// DefaultTTL is the default maximum TTL of answers. Clients with a cached answer keep connecting to a lost region
	// until it expires, so the default is the lowest TTL that resolvers honor. Clients that reuse connections rarely
	// pay for the extra lookups.
	DefaultTTL = minTTL

	// loadTolerance is the excess over planned load that is treated as noise. 10% is one standard deviation of a load of
	// 100 requests that arrive at random (Poisson).
	loadTolerance core.Permille = 100

	// rehomeAfter is how long a cell must stay away from a region, after the last cached answer has expired, before
	// its connections there are closed. The share of a nearly full region moves every few seconds, and clients
	// that returned during such a dip would be sent away again.
	rehomeAfter = 2 * TurnEvery

	// rehomeGain is the smallest RTT improvement that is worth a reconnect. It is larger than the usual variation of
	// measured RTTs.
	rehomeGain core.Micros = 5000

	// connectTime is how long a client may take from a DNS answer to an accepted connection.
	connectTime = 2 * time.Second
)

// Recovery after a loss, and doubt about health.
const (
	// DefaultHold is the hold-down after a region's first loss: the time for which the recovered
	// region takes only overflow traffic. It is long enough to catch an immediate second failure.
	DefaultHold = 3 * TurnEvery

	// longestHold caps the hold-down, which doubles with each loss as in route flap damping (RFC 2439). A flapping
	// region then fails its clients once, not on every flap.
	longestHold = 10 * time.Minute

	// slowStart is the time over which a region's traffic ramps up after hold-down, because its caches are cold and the
	// autoscaler may have removed idle pods. Proxies commonly use 30 s or more for their slow start. Cached DNS answers
	// lengthen the ramp by up to one TTL.
	slowStart = 2 * DefaultHold

	// reducedConfidence is the fraction of a region's capacity that plans use when only one of the two health signals
	// (status and probes) is good: the region may be full or failing.
	reducedConfidence core.Permille = 500
)

// Spillover.
const (
	// SpillEvery is the interval at which a director sends each region its spillover targets. It is short enough that
	// the targets do not expire when a few packets are lost.
	SpillEvery = time.Second

	// SpillLifetime is how long a gateway may use a spill row (its spillover targets for one model):
	// enough to survive a restart of all directors, without following an outdated plan for long.
	SpillLifetime = 30 * SpillEvery

	// maxSpillTargets limits the spillover targets of one region and model. More distant targets would rarely be used.
	maxSpillTargets = 4

	// maxRankedTargets also counts [core.SpillRow.Further]. A row with that many fits in one packet.
	maxRankedTargets = 64
)
