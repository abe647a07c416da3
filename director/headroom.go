package director

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
)

const (
	// headroomSmoothing is the time constant of the moving averages in [Headroom]. It is several times as long as most
	// requests, so it removes the noise of random arrivals, and it is shorter than the start of a pod.
	headroomSmoothing = calmWindow

	// headroomGrace is how long a region may lack its share of capacity before the others are asked to make up for it.
	// It allows for a new node and a model load, and keeps a brief outage or drain from growing the whole fleet.
	headroomGrace = 10 * time.Minute
)

// Headroom computes the capacity that each region needs so that the load still fits after the loss of any one region.
// The figures follow load and routing rules. Current capacity counts only once a region has lacked its share for ten
// minutes, so autoscalers that start pods at different speeds do not drive each other up.
//
// The zero value is ready to use. It is not safe for concurrent use. Plans do not depend on it.
type Headroom struct {
	observed time.Time
	models   map[core.ModelName]modelHeadroom
	caches   map[core.ModelName]modelHeadroom // of the models that have conversations, in units of tokensPerUnit
}

// tokensPerUnit is how many tokens of cache count as one slot in the figures for caches.
const tokensPerUnit = 10_000

type modelHeadroom struct {
	regions   map[core.RegionID]regionHeadroom
	shortfall float64 // in slots of a median region
}

// regionHeadroom holds moving averages, in the region's own slots.
type regionHeadroom struct {
	share        float64   // capacity needed if all regions provide theirs
	need         float64   // share, plus what it makes up for others
	lackingSince time.Time // zero while the region has its share
}

func (r regionHeadroom) stuck(now time.Time) bool {
	return !r.lackingSince.IsZero() && now.Sub(r.lackingSince) >= headroomGrace
}

// Observe updates the figures with table t, which was planned from in.
func (h *Headroom) Observe(t *Table, in Inputs) {
	if t.Made.Equal(h.observed) {
		return
	}
	weight := 1 - math.Exp(-t.Made.Sub(h.observed).Abs().Seconds()/headroomSmoothing.Seconds())
	models := make(map[core.ModelName]modelHeadroom, len(t.Services))
	caches := map[core.ModelName]modelHeadroom{}
	for _, m := range t.Models() {
		models[m] = h.models[m].next(newModelLoad(t, &in, m), weight)
		if contexts, inUse := newContextLoad(t, &in, m, h.caches[m].isNeeded()); inUse {
			caches[m] = h.caches[m].next(contexts, weight)
		}
	}
	h.observed, h.models, h.caches = t.Made, models, caches
}

// Fill sets [core.SpillRow.Failover] and [core.SpillRow.FailoverContexts] in each row.
func (h *Headroom) Fill(rows []core.SpillRow) {
	for i := range rows {
		rows[i].Failover, rows[i].HasFailover = reportedSlots(h.models[rows[i].Model].regions[rows[i].Source].need), true
		rows[i].FailoverContexts = uint64(reportedSlots(h.caches[rows[i].Model].regions[rows[i].Source].need)) * tokensPerUnit / uint64(core.Slots(1))
	}
}

// Shortfall returns the load of a model that would not fit in the current capacity after the worst loss of one region.
// A region whose capacity is unproven counts as having room.
func (h *Headroom) Shortfall(m core.ModelName) core.MilliSlots {
	return reportedSlots(h.models[m].shortfall)
}

// reportedSlots converts a moving average, which never quite reaches zero, to a figure that does.
func reportedSlots(slots float64) core.MilliSlots {
	out := core.MilliSlots(math.Round(min(slots, maxSequences) * float64(core.Slots(1))))
	if out < minDiverted {
		return 0
	}
	return out
}

// isNeeded reports whether any region's figure is above zero.
func (h modelHeadroom) isNeeded() bool {
	for _, r := range h.regions {
		if reportedSlots(r.need) > 0 {
			return true
		}
	}
	return false
}

// next returns the figures after one more observation, which has the given weight in the moving averages.
func (h modelHeadroom) next(l *modelLoad, weight float64) modelHeadroom {
	if h.regions == nil {
		weight = 1
	}
	average := func(before, now float64) float64 { return before + weight*(now-before) }
	now := l.table.Made
	shares, _ := l.demand.Size(l.home, func(int) bool { return true })
	all, provided := make([]regionHeadroom, len(shares)), make([]float64, len(shares))
	for i := range all {
		r := h.regions[l.table.Regions[i].ID]
		r.share = average(r.share, l.ownSlots(i, shares[i]))
		switch {
		case reportedSlots(l.ownSlots(i, l.capacity[i])) >= reportedSlots(r.share):
			r.lackingSince = time.Time{}
		case r.lackingSince.IsZero():
			r.lackingSince = l.regions[i].Heard // in the past for a region that was lost before this director started
		}
		if all[i], provided[i] = r, shares[i]; r.stuck(now) {
			provided[i] = l.capacity[i]
		}
	}
	needs, _ := l.demand.Size(provided, func(i int) bool { return !all[i].stuck(now) })
	_, shortfall := l.demand.Size(l.limit, func(int) bool { return false })
	out := modelHeadroom{regions: make(map[core.RegionID]regionHeadroom, len(all)), shortfall: average(h.shortfall, shortfall)}
	for i, r := range all {
		need := max(shares[i], needs[i])
		if r.stuck(now) && l.service.Supply[i].Tier == Closed {
			need = 0 // the others have taken over, so a drained region may give up its pods
		}
		r.need = average(r.need, l.ownSlots(i, need))
		out.regions[l.table.Regions[i].ID] = r
	}
	return out
}

// modelLoad is one model's current load and capacity, in slots of a median region. Slices are indexed like
// [Table.Regions].
type modelLoad struct {
	table    *Table
	service  *Service
	regions  []core.Region
	speed    relativeSpeed
	demand   regionloss.Demand
	home     []float64 // load that the region would get with unlimited pods
	capacity []float64 // 0 if the region is lost, drained or failing
	limit    []float64 // like capacity, but proven; unlimited while the pods have never been full
}

func newModelLoad(t *Table, in *Inputs, m core.ModelName) *modelLoad {
	s := t.Services[m]
	l := emptyLoad(t, in, s, relativeSpeeds(s.Supply, s.best()))
	var total float64
	for i, status := range currentStatuses(t, in, m) {
		// Load beyond a region's capacity is left out, or one stalled region's queue would grow the whole fleet.
		total += l.medianSlots(i, min(loadOf(status), capacityOf(status)))
		limit := float64(maxSequences)
		if proven, isLimit := peaks.ProvenSlots(status); isLimit {
			limit = l.medianSlots(i, min(proven, capacityOf(status)))
		}
		l.addRegion(i, status, l.medianSlots(i, capacityOf(status)), limit)
	}
	l.divide(in, m, total)
	return l
}

// newContextLoad is like newModelLoad for the conversations and the caches. It returns false if the model has no conversations,
// unless an earlier figure has yet to fade.
func newContextLoad(t *Table, in *Inputs, m core.ModelName, isFading bool) (*modelLoad, bool) {
	var total float64
	for _, status := range currentStatuses(t, in, m) {
		total += float64(status.ContextTokens-min(status.LowContextTokens, status.ContextTokens)) / tokensPerUnit
	}
	if total == 0 && !isFading {
		return nil, false
	}
	s := t.Services[m]
	l := emptyLoad(t, in, s, slices.Repeat(relativeSpeed{core.Whole}, len(s.Supply)))
	for i, status := range currentStatuses(t, in, m) {
		room := regionloss.UsableCache * float64(status.CacheTokens) / tokensPerUnit
		if status.CacheTokens == 0 && status.Pods.Taking() > 0 {
			room = total // the other regions must not grow to make up for a size that is only unknown
		}
		l.addRegion(i, status, room, room)
	}
	l.divide(in, m, total)
	return l, true
}

func emptyLoad(t *Table, in *Inputs, s *Service, speed relativeSpeed) *modelLoad {
	return &modelLoad{
		table: t, service: s, regions: in.Snapshot.Regions(), speed: speed,
		home: make([]float64, len(s.Supply)), capacity: make([]float64, len(s.Supply)), limit: make([]float64, len(s.Supply)),
	}
}

// currentStatuses yields a model's status in each region that has recently reported. The clients of another region count in the
// regions where they arrive next.
func currentStatuses(t *Table, in *Inputs, m core.ModelName) iter.Seq2[int, *core.ModelStatus] {
	return func(yield func(int, *core.ModelStatus) bool) {
		all := in.Snapshot.Regions()
		for i, have := range t.Services[m].Supply {
			status := all[i].Model(m)
			isCurrent := status != nil && have.Tier != Silent && t.Made.Sub(all[i].Heard) <= StaleAfter+in.answerLifetime()
			if isCurrent && !yield(i, status) {
				return
			}
		}
	}
}

func (l *modelLoad) addRegion(region int, status *core.ModelStatus, capacity, limit float64) {
	l.demand.Pod = max(l.demand.Pod, capacity/float64(max(1, status.Pods.Taking())))
	if l.service.Supply[region].Tier == Fit {
		l.capacity[region] = capacity
		l.limit[region] = limit
	}
}

// divide adds a model's whole load, of which hosts with rules have their shares.
func (l *modelLoad) divide(in *Inputs, m core.ModelName, total float64) {
	rest := total
	for _, h := range in.Hosts {
		if own := l.table.hosts[h.Label]; own != nil && own.Services[m] != nil {
			load := min(rest, total*float64(in.Demand.Hosts[h.Label])/million)
			l.add(own.Services[m], load)
			rest -= load
		}
	}
	l.add(l.service, rest)
}

// add adds the load of a service: the model's own, or that of a host with rules.
func (l *modelLoad) add(s *Service, load float64) {
	var allowed []int
	var planned float64
	for i, have := range s.Supply {
		if have.Tier != Absent {
			allowed = append(allowed, i)
			planned += l.medianSlots(i, have.Home)
		}
	}
	l.demand.Add(allowed, load)
	if planned == 0 {
		return
	}
	for _, i := range allowed { // only proportions count, since a plan assumes some load even where there is none
		l.home[i] += load * l.medianSlots(i, s.Supply[i].Home) / planned
	}
}

// medianSlots converts a region's own capacity or load to slots of a median region. ownSlots converts back.
func (l *modelLoad) medianSlots(region int, own core.MilliSlots) float64 {
	return float64(l.speed.normalize(region, micro(own))) / million
}

func (l *modelLoad) ownSlots(region int, median float64) float64 {
	return median * float64(core.Whole) / float64(l.speed[region])
}
