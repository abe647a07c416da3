package peaks

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/regions"
)

// lookback is how long a use or a peak counts for a [Load].
const lookback = 7 * day

// Load is a model's present demand and throughput.
type Load struct {
	Rate          float64 // requests per second
	Pools         []Pool  // by region; nil without demand
	ContextTokens float64
	// Uses and PeakRate cover the last seven days. The uses have their present shares.
	Uses     []requirements.Use
	PeakRate float64
	// Unrecorded lists the single copies that clients may also have used, if some requests of those days were not counted.
	Unrecorded []requirements.Use
}

// Loads returns the load of every model, or nil until rates are known. An alias or adapter has that of its model.
func (b *Book) Loads() map[regions.ModelName]Load {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.meter.steps) == 0 {
		return nil
	}
	out := map[regions.ModelName]Load{}
	rows := b.kept.Uses.ByModel(b.meter.at.Add(-lookback))
	unrecorded := map[string][]requirements.Use{}
	for _, u := range b.unrecordedLocked(b.meter.at.Add(-lookback)) {
		unrecorded[u.Model] = append(unrecorded[u.Model], u)
	}
	for _, r := range b.snapshot.Regions() {
		for i := range r.Models {
			m := &r.Models[i]
			owner := cmp.Or(m.AliasOf, m.Follows, m.Name)
			if _, known := out[owner]; !known {
				load := b.loadLocked(owner, rows[owner])
				load.Unrecorded = unrecorded[string(owner)]
				out[owner] = load
			}
			out[m.Name] = out[owner]
		}
	}
	return out
}

func (b *Book) loadLocked(name regions.ModelName, rows []requirements.Row) Load {
	const implausible = 1.3 // times the fitted throughput
	record := cmp.Or(b.kept.Models[name], new(modelRecord))
	shape := record.Shape
	served, _ := b.meter.rates(name)
	out := Load{Rate: b.meter.current(name) / (1 - shape.Unserved), ContextTokens: b.meter.contexts(name), PeakRate: record.peakRate(b.meter.at.Add(-lookback))}
	if len(rows) > 0 {
		out.Uses = b.fleetLocked().Of(name, rows, []requirements.Minute{{Size: 1, Mix: record.mix}})
	}
	if out.Rate > 0 {
		out.Pools = b.poolsLocked(name, shape, b.meter.at.Add(-window))
	}
	for i := range out.Pools {
		p := &out.Pools[i]
		region := b.snapshot.Region(regions.ID(p.Region))
		status := region.Model(name)
		if p.Speed == nil && status.Residence > 0 { // at worst, a pod runs one request after another
			p.Throughput = float64(p.Pods) / status.Residence.Duration().Seconds()
		}
		if status.Queued == 0 && served[region.ID] > implausible*p.Throughput {
			p.Throughput = served[region.ID]
			p.Unproven = true
		}
		if p.Shared { // at worst, the models take turns
			p.Throughput *= b.timeShareLocked(region, status)
			p.Unproven = true
		}
	}
	return out
}

func (m *modelRecord) peakRate(since time.Time) float64 {
	highest := new(Peak)
	for i := range m.Minutes {
		if p := &m.Minutes[i]; p.At.After(since) && p.work() > highest.work() {
			highest = p
		}
	}
	return highest.Rate
}

// timeShareLocked returns a model's part of the time that requests spend on its pods.
func (b *Book) timeShareLocked(region *regions.Region, own *regions.ModelStatus) float64 {
	busy := func(m *regions.ModelStatus) float64 {
		served, _ := b.meter.rates(m.Name)
		return max(0, served[region.ID]) * float64(m.Residence)
	}
	var all float64
	for i := range region.Models {
		if m := &region.Models[i]; m.PoolID == own.PoolID {
			all += busy(m)
		}
	}
	return busy(own) / max(1, all)
}

// statedPoolsLocked returns a model's pools as the agents describe them.
func (b *Book) statedPoolsLocked(name regions.ModelName) []Pool {
	out := []Pool{}
	for _, r := range b.snapshot.Regions() {
		if m := r.Model(name); m != nil && m.Pods.Taking() > 0 {
			slots, isLimit := ProvenSlots(m)
			pods := m.Pods.Taking()
			out = append(out, Pool{
				Region: string(r.ID), Pods: pods, Slots: max(1, float64(slots)/float64(regions.Slots(pods))),
				Unproven: !isLimit, NextBatch: isLimit && m.Slots >= 2*slots, CacheTokens: float64(m.CacheTokens / uint64(pods)),
				ProvenCache: float64(ProvenCache(m) / uint64(pods)), CacheUnproven: m.CacheUnproven,
			})
		}
	}
	return out
}

// poolsLocked returns a model's pools with their speeds. Other models count as sharing them if used after the given time.
func (b *Book) poolsLocked(name regions.ModelName, shape Shape, usedAfter time.Time) []Pool {
	out := b.statedPoolsLocked(name)
	record := cmp.Or(b.kept.Models[name], new(modelRecord))
	for i := range out {
		p := &out[i]
		region := b.snapshot.Region(regions.ID(p.Region))
		p.Fit(&cmp.Or(record.Pools[region.ID], new(poolRecord)).History, shape)
		p.Shared = record.Used.After(usedAfter) && b.isSharedLocked(region, name, usedAfter)
	}
	return out
}

func (b *Book) isSharedLocked(region *regions.Region, name regions.ModelName, usedAfter time.Time) bool {
	pods := region.Model(name).PoolID
	for i := range region.Models {
		m := &region.Models[i]
		if m.PoolID != pods || m.Name == name {
			continue
		}
		if other := b.kept.Models[m.Name]; other != nil && other.Used.After(usedAfter) {
			return true
		}
	}
	return false
}

// ProvenSlots returns how many requests a model's pods are known to run at once, and whether that is their limit.
func ProvenSlots(m *regions.ModelStatus) (slots regions.MilliSlots, isLimit bool) {
	switch {
	case m.Unproven, m.Proven > 0:
		return min(m.Proven, m.Slots), !m.Unproven
	case m.SlotsSource == regions.SlotsLearned && m.Slots > 0: // without a proof, it may be twice what the agent has seen
		return m.Slots / 2, false
	default:
		return m.Slots, true
	}
}

// ProvenCache returns the tokens that a model's caches are known to hold.
func ProvenCache(m *regions.ModelStatus) uint64 {
	if m.CacheUnproven {
		return m.ProvenCache
	}
	return m.CacheTokens
}
