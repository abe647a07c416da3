// Package overview derives what operators see from a director's plans and the agents' statuses: request rates and
// their history, events, client flows, the effect of losing a region, and what needs attention. It performs no I/O
// and reads no clock. Routing never depends on it.
//
// Some of what needs attention has a file of its own:
//
//   - busy.go: an overload, and the key that causes it.
//   - caches.go: caches that are too small for the conversations.
//   - members.go: a member's own problems, as package diagnostics reports them.
package overview

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// historyStep is the period of one history point, and historyPoints is the number of points kept: one hour.
	historyStep   = 10 * time.Second
	historyPoints = 360

	// maxSeries limits the pairs of region and model that have a history, and thereby its memory to about 41 MB.
	maxSeries = 2048

	// rateWindow is the time constant of the moving averages of request rates.
	rateWindow = 5 * time.Second

	// maxStatusAge is the age at which a status no longer describes its region's load.
	maxStatusAge = 5 * time.Second

	// maxTTFTAge is how long a time to first token counts as recent. Agents report a moving average that changes with
	// each sample, so one that has stayed the same for this long describes earlier requests.
	maxTTFTAge = 30 * time.Second
)

type seriesKey struct {
	region core.RegionID
	model  core.ModelName
}

// counterKey identifies an agent's counters for one model. They restart from zero with each epoch.
type counterKey struct {
	agent core.AgentID
	epoch uint64
	model core.ModelName
}

// reading is a reported time to first token, and when it last changed.
type reading struct {
	ttft    core.Micros
	changed time.Time
}

func (x reading) isOld(now time.Time) bool { return x.ttft > 0 && now.Sub(x.changed) > maxTTFTAge }

// period sums the samples of one history point.
type period struct {
	start                                               int64 // Unix seconds
	samples, kvSamples                                  uint16
	slots, inFlight, queued, ttft, kv, requests, errors float32
	clientTTFT, clientRequests, clientErrors            float32
}

// Recorder turns the agents' statuses into request rates and an hour of history. The zero value is ready to use, and
// it is safe for concurrent use.
type Recorder struct {
	mu      sync.Mutex
	sampled time.Time
	seen    map[counterKey]counts
	rates   map[seriesKey]rate
	series  map[seriesKey][]period // oldest first; never empty
	ttfts   map[seriesKey]reading
	waits   map[seriesKey]waits
	uses    map[core.ModelName]use

	overflows map[seriesKey]overflow
}

// Sample records the latest statuses. Call it about once a second.
func (r *Recorder) Sample(s core.Snapshot, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.series == nil {
		r.series, r.uses, r.sampled = map[seriesKey][]period{}, map[core.ModelName]use{}, now
	}
	added := r.increasesLocked(s, now)
	r.recordUseLocked(s, added, now)
	passed := max(0, now.Sub(r.sampled))
	decay := math.Exp(-passed.Seconds() / rateWindow.Seconds())
	rates := make(map[seriesKey]rate, len(r.rates))
	ttfts := make(map[seriesKey]reading, len(r.ttfts))
	overflows := map[seriesKey]overflow{}
	maps.DeleteFunc(r.series, func(_ seriesKey, all []period) bool { return isExpired(all[len(all)-1], now) })
	for _, region := range s.Regions() {
		if now.Sub(region.Heard) > maxStatusAge {
			continue
		}
		for _, m := range slices.Concat(region.Models, region.Forwarded) {
			key := seriesKey{region.ID, m.Name}
			if more, counted := added[key]; counted {
				old := r.rates[key]
				rates[key] = rate{old.times(decay).plus(more), old.seconds*decay + passed.Seconds()}
			}
			if o := r.overflows[key].next(cacheFill(&m), now); o != (overflow{}) {
				overflows[key] = o
			}
			if ttfts[key] = r.ttfts[key]; ttfts[key].ttft != m.TTFT {
				ttfts[key] = reading{m.TTFT, now}
			}
			if ttfts[key].isOld(now) {
				m.TTFT = 0
			}
			r.recordLocked(key, &m, rates[key].perSecond(), now)
		}
	}
	r.rates, r.ttfts, r.sampled = rates, ttfts, now
	r.overflows = overflows
}

// increasesLocked returns how much the counters grew since the previous sample. It compares each agent with itself,
// because a region's sum jumps when one of its agents starts or stops.
func (r *Recorder) increasesLocked(s core.Snapshot, now time.Time) map[seriesKey]counts {
	added, seen := map[seriesKey]counts{}, make(map[counterKey]counts, len(r.seen))
	for _, report := range s.Reports {
		if report.Age(now) > maxStatusAge {
			continue
		}
		for _, m := range slices.Concat(report.Status.Models, report.Status.Forwarded) {
			id, key := counterKey{report.Status.Agent, report.Status.Epoch, m.Name}, seriesKey{report.Status.Region, m.Name}
			current := countsOf(&m)
			if last, known := r.seen[id]; known {
				added[key] = added[key].plus(current.since(last))
			}
			seen[id] = current
		}
	}
	r.seen = seen
	return added
}

func isExpired(p period, now time.Time) bool {
	return now.Sub(time.Unix(p.start, 0)) >= historyPoints*historyStep
}

func (r *Recorder) recordLocked(key seriesKey, m *core.ModelStatus, perSecond counts, now time.Time) {
	all, start := r.series[key], now.Truncate(historyStep).Unix()
	if all == nil && len(r.series) == maxSeries {
		return
	}
	if len(all) == historyPoints && all[len(all)-1].start < start {
		all = all[:copy(all, all[1:])]
	}
	if len(all) == 0 || all[len(all)-1].start < start {
		all = append(all, period{start: start})
	}
	r.series[key] = all
	p := &all[len(all)-1]
	if p.start != start {
		return // the clock was set back; history resumes when it catches up
	}
	p.samples++
	p.slots += float32(slots(m.Slots))
	p.inFlight += float32(m.InFlight)
	p.queued += float32(m.Queued)
	p.ttft += float32(m.TTFT) / 1000
	p.clientTTFT += float32(r.clientTTFTLocked(key, float64(m.TTFT+m.Wait)/1000))
	p.requests += float32(perSecond.requests)
	p.errors += float32(perSecond.errors)
	p.clientRequests += float32(perSecond.clientRequests())
	p.clientErrors += float32(perSecond.clientErrors())
	if m.HasKV {
		p.kvSamples++
		p.kv += float32(m.KV) / float32(core.Whole)
	}
}

// All in place of a region asks for the sum of all regions. The model may then be All too.
const All = "*"

// sumLocked adds up the clients' requests for a model in all regions. It leaves out slots, because models may share them.
func (r *Recorder) sumLocked(model core.ModelName) []period {
	sums := map[int64]period{}
	for key, series := range r.series {
		if model != All && model != key.model {
			continue
		}
		for _, p := range series {
			sum, n := sums[p.start], float32(p.samples)
			sums[p.start] = period{
				start: p.start, samples: 1, inFlight: sum.inFlight + p.inFlight/n, queued: sum.queued + p.queued/n,
				requests: sum.requests + p.clientRequests/n, errors: sum.errors + p.clientErrors/n,
			}
		}
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b period) int { return cmp.Compare(a.start, b.start) })
}

// History returns the last hour of a model in a region, or in [All].
func (r *Recorder) History(region core.RegionID, model core.ModelName, now time.Time) adminapi.History {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := adminapi.History{Step: float64(historyStep.Milliseconds()), Points: []adminapi.Point{}}
	series := r.series[seriesKey{region, model}]
	if region == All {
		series = r.sumLocked(model)
	}
	for _, p := range series {
		if isExpired(p, now) {
			continue
		}
		mean := func(sum float32) float32 { return float32(round(float64(sum) / float64(p.samples))) }
		point := adminapi.Point{
			Time: time.Unix(p.start, 0).UTC(), Slots: mean(p.slots), InFlight: mean(p.inFlight), Queued: mean(p.queued),
			TTFT: mean(p.ttft), ClientTTFT: mean(p.clientTTFT), Rate: mean(p.requests), Errors: mean(p.errors),
		}
		if p.kvSamples > 0 {
			point.KV = new(p.kv / float32(p.kvSamples))
		}
		out.Points = append(out.Points, point)
	}
	return out
}

// Annotate sets the forwarded models, request rates, traffic shares and spillover counts of all. It marks stale regions and
// overflowing caches, and removes times to first token that are not recent.
func (r *Recorder) Annotate(all []adminapi.Region, s core.Snapshot, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	total, byModel := 0.0, map[core.ModelName]float64{}
	stale := map[core.RegionID]bool{}
	for _, region := range s.Regions() {
		stale[region.ID] = now.Sub(region.Heard) >= director.StaleAfter
	}
	for key, x := range r.rates {
		if !stale[key.region] {
			total += x.perSecond().clientRequests()
			byModel[key.model] += x.perSecond().clientRequests()
		}
	}
	spills := sumSpills(s, now)
	for i := range all {
		region, requests := &all[i], 0.0
		if region.Stale = stale[core.RegionID(region.ID)]; region.Stale {
			continue
		}
		region.Forwarded = describeForwarded(s.Region(core.RegionID(region.ID)))
		for _, m := range requestedModels(region) {
			key := seriesKey{core.RegionID(region.ID), core.ModelName(m.Name)}
			x := r.rates[key].perSecond()
			requests += x.clientRequests()
			m.Rate, m.Errors, m.Spills = round(x.requests), round(x.errors), spills[key]
			m.SpilledInRate = round(x.spilledIn)
			m.SpilledInErrors = round(x.spilledInErrors)
			if r.ttfts[key].isOld(now) {
				m.TTFT = 0
			}
			m.ClientTTFT = r.clientTTFTLocked(key, m.TTFT+m.Wait)
			if m.Caches != nil && m.Caches.SizeKnown {
				m.Caches.Overflowing = r.overflows[key].isLasting()
			}
			if round(x.clientRequests()) > 0 { // a decayed rate never reaches zero, but an idle fleet has no shares
				m.Share = round(x.clientRequests() / byModel[key.model])
			}
		}
		if round(requests) > 0 {
			region.Share = round(requests / total)
		}
	}
}

// describeForwarded lists the models that a region, which may be nil, only forwards.
func describeForwarded(r *core.Region) (out []adminapi.Model) {
	if r == nil {
		return nil
	}
	for i := range r.Forwarded {
		out = append(out, adminapi.Model{Name: string(r.Forwarded[i].Name), Queued: r.Forwarded[i].Queued})
	}
	return out
}

// requestedModels returns a region's own models and those that it forwards.
func requestedModels(r *adminapi.Region) (all []*adminapi.Model) {
	for _, list := range [][]adminapi.Model{r.Models, r.Forwarded} {
		for i := range list {
			all = append(all, &list[i])
		}
	}
	return all
}

// sumSpills adds up the spillover counts of each region's agents.
func sumSpills(s core.Snapshot, now time.Time) map[seriesKey][]adminapi.Spill {
	out := map[seriesKey][]adminapi.Spill{}
	for _, report := range s.Reports {
		if report.Age(now) > maxStatusAge {
			continue
		}
		for _, x := range report.Status.Spills {
			key := seriesKey{report.Status.Region, x.Model}
			if i := slices.IndexFunc(out[key], func(y adminapi.Spill) bool { return y.Region == string(x.To) }); i >= 0 {
				out[key][i].InFlight += x.InFlight
			} else {
				out[key] = append(out[key], adminapi.Spill{Region: string(x.To), InFlight: x.InFlight})
			}
		}
	}
	return out
}

func slots(m core.MilliSlots) float64 { return float64(m) / 1000 }

// round keeps four decimal places, which keeps the JSON short.
func round(x float64) float64 { return math.Round(x*1e4) / 1e4 }
