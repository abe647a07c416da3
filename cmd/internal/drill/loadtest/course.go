package loadtest

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// stage is a part of a test. The stages follow each other in all regions at once, because requests spill over.
type stage uint8

const (
	fillingCaches stage = iota
	findingSlots
	takingReserve
	measuring
	finished
)

func (s stage) String() string {
	return [...]string{"filling the caches", "finding the slots", "filling the pods", "measuring", "finished"}[s]
}

const (
	// growth is the divisor by which the clients increase at each step. Slow growth finds a pod's limit while few requests wait
	// inside the pod, where users cannot overtake them.
	growth = 16
	// overfill is how many clients a region gets for each request that its pods have shown to run at once.
	overfill = 4

	// slotPatience and cachePatience are how long a proof may stay the same before the test stops waiting for its end.
	slotPatience  = 20 * time.Second
	cachePatience = 3 * time.Minute
	// longestStage bounds each stage.
	longestStage = 15 * time.Minute

	// settling lets the pods reach a steady state before the measurement, which lasts at least shortestMeasurement.
	settling            = 3 * time.Second
	shortestMeasurement = 30 * time.Second
	// requestsPerWait is how many successive requests of a client extend any of the periods above.
	requestsPerWait = 4
)

// tally counts what the test's own requests have done.
type tally struct {
	served, failed int
	// repeated counts the failed attempts of the served requests. The tokens are their output.
	repeated, askedTokens, gotTokens int
	// took is the recent duration of a request.
	took      time.Duration
	lastError error
}

// lane is the state of the test in one region.
type lane struct {
	region  string
	clients int
	// conversations is how many the region's clients may hold while they fill the caches.
	conversations int
	// proof is the most slots or cache tokens that have been proven in this stage, and provenAt is when.
	proof    float64
	provenAt time.Time
	// isSaturated means that the pods would not run more of the test's requests if there were more clients.
	isSaturated bool
}

// course decides, once a second, how much load each region gets. It does no I/O.
type course struct {
	maxClients int
	lanes      []lane
	stage      stage
	since      time.Time
	// usesReserve means that requests may take the slots that are kept for users.
	usesReserve bool
}

func newCourse(now time.Time, p *Plan) *course {
	c := &course{maxClients: p.MaxClients, stage: findingSlots}
	if p.Caches {
		c.stage = fillingCaches
	}
	for _, region := range p.Regions {
		c.lanes = append(c.lanes, lane{region: region})
	}
	c.enter(now, c.stage)
	return c
}

func (c *course) enter(now time.Time, next stage) {
	c.stage = next
	c.since = now
	for i := range c.lanes {
		c.lanes[i].proof = 0
		c.lanes[i].provenAt = now
	}
}

// step applies the latest figures, which must include those of every lane.
func (c *course) step(now time.Time, models map[string]*adminapi.Model, own tally, hasUsers bool) {
	atLeast := func(period time.Duration) time.Duration { return max(period, requestsPerWait*own.took) }
	isDone := true
	for i := range c.lanes {
		l := &c.lanes[i]
		m := models[l.region]
		if c.stage == fillingCaches {
			isDone = l.fillCaches(now, m) && isDone
			continue
		}
		l.addClients(m, c.maxClients)
		stalled := l.noteProof(now, m.Concurrency)
		isKnown := m.Proven == nil || l.isSaturated && stalled >= atLeast(slotPatience)
		isDone = isDone && isKnown && (l.isSaturated || c.stage == findingSlots)
	}
	spent := now.Sub(c.since)
	switch c.stage {
	case takingReserve:
		isDone = isDone && spent >= settling
	case measuring:
		isDone = spent >= atLeast(shortestMeasurement)
	case fillingCaches, findingSlots, finished:
	}
	if c.stage != finished && (isDone || spent >= longestStage) {
		c.enter(now, c.stage+1)
	}
	c.usesReserve = c.stage >= takingReserve && (!hasUsers || c.freesSlotsOften(own))
}

// freesSlotsOften reports whether a user who finds the pods full would get a slot within about a second.
func (c *course) freesSlotsOften(own tally) bool {
	return !slices.ContainsFunc(c.lanes, func(l lane) bool { return own.took > time.Duration(l.clients)*time.Second })
}

// addClients raises the load, unless requests are waiting already or the proof has not kept up.
func (l *lane) addClients(m *adminapi.Model, most int) {
	limit := overfill * (max(int(m.Concurrency), m.Pods) + 1)
	if most > 0 {
		limit = min(limit, most)
	}
	l.isSaturated = m.LowQueued > 0 || l.clients >= limit
	if !l.isSaturated || l.clients == 0 {
		step := max(1, m.Pods, l.clients/growth, int(m.Concurrency)/growth)
		l.clients = min(limit, l.clients+step)
	}
}

// fillCaches keeps the conversations at twice what the caches have proven. Far beyond a cache's size, nearly every turn would
// miss, which proves nothing. It reports whether the region needs no more of that.
func (l *lane) fillCaches(now time.Time, m *adminapi.Model) (isDone bool) {
	const firstPerPod = 4
	var caches adminapi.Caches
	if m.Caches != nil {
		caches = *m.Caches
	}
	l.clients = max(1, m.Pods)
	l.conversations = firstPerPod*m.Pods + 2*int(caches.ProvenTokens)/conversationTokens
	stalled := l.noteProof(now, float64(caches.ProvenTokens))
	isProven := caches.SizeKnown && !caches.Unproven // but the caches may hold more than they report
	return stalled >= cachePatience || isProven && stalled >= cachePatience/4
}

// noteProof returns for how long the proof has not clearly grown.
func (l *lane) noteProof(now time.Time, proof float64) time.Duration {
	const clearly = 1.02
	if proof > clearly*l.proof {
		l.proof = proof
		l.provenAt = now
	}
	return now.Sub(l.provenAt)
}
