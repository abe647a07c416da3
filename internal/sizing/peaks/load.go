package peaks

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// Lookback is how long a use or a peak counts for a [Load].
const Lookback = 7 * day

// Load is a model's demand and throughput, at present or at its peak.
type Load struct {
	Rate          float64 // requests per second
	Shape         Shape
	Pools         []Pool // by region; nil without demand
	ContextTokens float64
	// Uses covers the last seven days, with the shares that they have in this load.
	Uses []requirements.Use
	// Unrecorded lists the single copies that clients may also have used, if some requests of those days were not counted.
	Unrecorded []requirements.Use

	// Peak is the load that an export of the last seven days would have. It is nil if no peak is recorded, or if the present
	// load is clearly higher.
	Peak *Load
	// At, Objective and Guesses are set only in a peak. See [Model.Objective] and [Model.Guesses].
	At        time.Time
	Objective time.Duration
	Guesses   []string
}

// Highest returns the load for which a verdict is given: the peak, or else the present load.
func (l Load) Highest() Load { return *cmp.Or(l.Peak, &l) }

// Loads returns the load of every model, or nil until rates are known. An alias or adapter has that of its model.
func (b *Book) Loads() map[core.ModelName]Load {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.meter.steps) == 0 {
		return nil
	}
	since := b.meter.at.Add(-Lookback)
	rows := b.kept.Uses.ByModel(since.Truncate(day))
	unrecorded := map[string][]requirements.Use{}
	for _, u := range b.unrecordedLocked(since) {
		unrecorded[u.Model] = append(unrecorded[u.Model], u)
	}
	present := b.presentLocked()
	recorded, mixes, _ := b.peaksLocked(since, Exclusion{})
	usesOf := func(name core.ModelName, minutes []requirements.Minute) []requirements.Use {
		if len(rows[name]) == 0 {
			return nil
		}
		return b.fleetLocked().Of(name, rows[name], minutes)
	}
	loadOf := func(name core.ModelName) Load {
		record := cmp.Or(b.kept.Models[name], new(modelRecord))
		now := find(present, name)
		out := Load{
			Rate: now.Peak.Rate, Shape: record.Shape, Pools: b.presentPoolsLocked(now), ContextTokens: b.meter.contexts(name),
			Uses: usesOf(name, []requirements.Minute{{Size: 1, Mix: record.mix}}), Unrecorded: unrecorded[string(name)],
		}
		const clearly = 1.1
		m := find(recorded, name)
		isSurpassed := now.Peak.work() > clearly*m.Peak.work() && !b.meter.hadBatchWork(name) // see lastMinuteLocked
		if m.Peak.Rate > 0 && !isSurpassed {
			out.Peak = &Load{
				Rate: m.Peak.Rate, Shape: m.Peak.Shape, Pools: m.Pools, ContextTokens: max(m.ContextTokens, out.ContextTokens),
				Uses: usesOf(name, mixes[name]), Unrecorded: out.Unrecorded, At: m.Peak.At, Objective: m.Objective(), Guesses: m.Guesses(),
			}
		}
		return out
	}
	out := map[core.ModelName]Load{}
	for _, r := range b.snapshot.Regions() {
		for i := range r.Models {
			m := &r.Models[i]
			owner := cmp.Or(m.AliasOf, m.Follows, m.Name)
			if _, known := out[owner]; !known {
				out[owner] = loadOf(owner)
			}
			out[m.Name] = out[owner]
		}
	}
	return out
}

// find returns the named model among the sorted ones, or an empty one.
func find(all []Model, name core.ModelName) *Model {
	if at, found := slices.BinarySearchFunc(all, string(name), func(m Model, name string) int { return cmp.Compare(m.Name, name) }); found {
		return &all[at]
	}
	return new(Model)
}

// presentLocked returns the models that have demand, sorted, each with its present load in place of a peak.
func (b *Book) presentLocked() (out []Model) {
	for _, name := range slices.Sorted(maps.Keys(b.kept.Models)) {
		shape := b.kept.Models[name].Shape
		if rate := b.meter.current(name) / (1 - shape.Unserved); rate > 0 {
			out = append(out, Model{Name: string(name), Peak: Peak{Rate: rate, Shape: shape}, Pools: b.poolsLocked(name, shape)})
		}
	}
	b.divideLocked(out)
	return out
}

// presentPoolsLocked returns the pools of a present load, corrected by what they are seen to complete.
func (b *Book) presentPoolsLocked(m *Model) []Pool {
	const implausible = 1.3 // times the fitted throughput
	name := core.ModelName(m.Name)
	served, _ := b.meter.rates(name)
	for i := range m.Pools {
		p := &m.Pools[i]
		region := b.snapshot.Region(core.RegionID(p.Region))
		if region.Model(name).Queued == 0 && served[region.ID] > implausible*p.Throughput {
			p.Throughput = served[region.ID]
			p.Ceiling = 0
			p.Unproven = true
		}
		p.Unproven = p.Unproven || p.Shared // so that a game day may try whether the models really take turns
	}
	return m.Pools
}

// statedPoolsLocked returns a model's pools as the agents describe them.
func (b *Book) statedPoolsLocked(name core.ModelName) []Pool {
	out := []Pool{}
	for _, r := range b.snapshot.Regions() {
		if m := r.Model(name); m != nil && m.Pods.Taking() > 0 {
			slots, isLimit := ProvenSlots(m)
			pods := m.Pods.Taking()
			out = append(out, Pool{
				Region: string(r.ID), Pods: pods, Slots: max(1, float64(slots)/float64(core.Slots(pods))),
				Unproven: !isLimit, NextBatch: isLimit && m.Slots >= 2*slots, CacheTokens: float64(m.CacheTokens / uint64(pods)),
				ProvenCache: float64(ProvenCache(m) / uint64(pods)), CacheUnproven: m.CacheUnproven,
			})
		}
	}
	return out
}

// poolsLocked returns a model's pools with their speeds, as if it had them to itself.
func (b *Book) poolsLocked(name core.ModelName, shape Shape) []Pool {
	out := b.statedPoolsLocked(name)
	for i := range out {
		p := &out[i]
		id := core.RegionID(p.Region)
		p.Fit(&cmp.Or(b.kept.Models[name].Pools[id], new(poolRecord)).History, shape)
		if took := b.snapshot.Region(id).Model(name).Residence; p.Speed == nil && took > 0 { // at worst, a pod runs one request after another
			p.Throughput = float64(p.Pods) / took.Duration().Seconds()
		}
	}
	return out
}

// ProvenSlots returns how many requests a model's pods are known to run at once, and whether that is their limit.
func ProvenSlots(m *core.ModelStatus) (slots core.MilliSlots, isLimit bool) {
	switch {
	case m.Unproven, m.Proven > 0:
		return min(m.Proven, m.Slots), !m.Unproven
	case m.SlotsSource == core.SlotsLearned && m.Slots > 0: // without a proof, it may be twice what the agent has seen
		return m.Slots / 2, false
	default:
		return m.Slots, true
	}
}

// ProvenCache returns the tokens that a model's caches are known to hold.
func ProvenCache(m *core.ModelStatus) uint64 {
	if m.CacheUnproven {
		return m.ProvenCache
	}
	return m.CacheTokens
}
