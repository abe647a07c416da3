package peaks

import (
	"cmp"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// divideLocked divides the time of the pods that serve several of the given models. Models on one GPU take turns, so each gets
// a share in proportion to its need. They then all have room exactly if their needs add up to no more than the pods.
func (b *Book) divideLocked(all []Model) {
	type pods struct {
		region string
		id     uint64
	}
	type tenant struct {
		name string
		need float64
		pool *Pool
	}
	tenants := map[pods][]tenant{}
	for i := range all {
		m := &all[i]
		need := m.need()
		for k := range m.Pools {
			p := &m.Pools[k]
			if status := b.snapshot.Region(core.RegionID(p.Region)).Model(core.ModelName(m.Name)); hasOwnPods(status) {
				key := pods{p.Region, status.PoolID}
				tenants[key] = append(tenants[key], tenant{m.Name, need, p})
			}
		}
	}
	for _, group := range tenants {
		if len(group) == 1 {
			continue
		}
		var total float64
		for _, t := range group {
			total += t.need
		}
		for _, t := range group {
			t.pool.Shared = true
			t.pool.Ceiling = 0 // the models may not take turns
			t.pool.TimeShare = t.need / total
			t.pool.Throughput *= t.pool.TimeShare
			for _, other := range group {
				if other.name != t.name && other.pool.Unproven {
					t.pool.Untested = append(t.pool.Untested, other.name)
				}
			}
		}
	}
}

// need returns the share of its pods' time that a model's load takes without its strongest region, unless that is its only one.
// Pods of which nothing is known count as just enough.
func (m *Model) need() float64 {
	var total, most float64
	for i := range m.Pools {
		total += m.Pools[i].Throughput
		most = max(most, m.Pools[i].Throughput)
	}
	return m.Peak.Rate / cmp.Or(total-most, total, m.Peak.Rate)
}

// MayCarryMore reports whether the pods may complete more than Throughput.
func (p *Pool) MayCarryMore() bool { return p.Unproven || len(p.Untested) > 0 }
