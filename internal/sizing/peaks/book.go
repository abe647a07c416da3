package peaks

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

const (
	day = 24 * time.Hour
	// A book keeps a quarter of a year, for up to maxModels models that had requests.
	keptFor   = 100 * day
	maxModels = 128

	// Reading a model's requests takes up to 400 kB from each agent. That happens every readSoon while the model is new or
	// its pace has moved by a tenth, otherwise every readLate, and for at most readsPerStep models at a time.
	readSoon     = 15 * time.Second
	readLate     = 5 * time.Minute
	firstReads   = 8
	readsPerStep = 4
)

// Book holds what a director has measured. The zero value is empty, and it is safe for concurrent use.
type Book struct {
	mu       sync.Mutex
	kept     stored
	meter    meter
	snapshot core.Snapshot
	names    *names.Table
	gameDay  Period // the latest
	isFull   bool   // a model was left out
}

type modelRecord struct {
	Used    time.Time                     `json:"used"`
	Shape   Shape                         `json:"shape"` // of the latest requests
	Minutes []Peak                        `json:"days"`  // see thin
	Pools   map[core.RegionID]*poolRecord `json:"regions"`

	hasUnread bool
	read      time.Time
	reads     int
	readPace  pace
	keys      []KeyLoad
	hasKeys   bool // keys covers every region
	mix       requirements.Mix
	places    []Place
	located   time.Time // when places was set
}

type poolRecord struct {
	podspeed.History
	Until time.Time `json:"until"` // end of the latest request in History, by its agent's clock
}

// Sample records the statuses, and returns the models whose latest requests [Book.Learn] should now be given.
func (b *Book) Sample(now time.Time, s core.Snapshot) (due []core.ModelName) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.snapshot = s
	b.kept.advance(now, b.meter.sample(now, s))
	if len(b.meter.steps) == 0 {
		return nil
	}
	for name := range b.meter.steps[len(b.meter.steps)-1].requests {
		if b.kept.Models[name] == nil && !b.makeRoomLocked(now) {
			continue
		}
		m := cmp.Or(b.kept.Models[name], &modelRecord{Pools: map[core.RegionID]*poolRecord{}})
		m.Used = now
		m.hasUnread = true
		b.kept.Models[name] = m
	}
	for name, m := range b.kept.Models {
		if m.hasUnread && m.isDue(now, b.paceLocked(name)) {
			due = append(due, name)
		}
	}
	slices.SortFunc(due, func(x, y core.ModelName) int {
		return cmp.Or(b.kept.Models[x].read.Compare(b.kept.Models[y].read), cmp.Compare(x, y))
	})
	return due[:min(len(due), readsPerStep)]
}

// pace tells whether a model's requests may have changed.
type pace struct{ rate, serviceTime, batchWork float64 }

func (b *Book) paceLocked(name core.ModelName) pace {
	p := pace{rate: b.meter.current(name)}
	for _, r := range b.snapshot.Regions() {
		if m := r.Model(name); m != nil {
			p.serviceTime += float64(m.Residence)
			p.batchWork += float64(m.LowInFlight)
		}
	}
	return p
}

// makeRoomLocked reports whether another model can be recorded. In a full book it replaces one that has long been idle.
func (b *Book) makeRoomLocked(now time.Time) bool {
	const idleFor = 7 * day
	all := b.kept.Models
	if len(all) < maxModels {
		return true
	}
	b.isFull = true
	oldest := slices.MinFunc(slices.Collect(maps.Keys(all)), func(x, y core.ModelName) int { return all[x].Used.Compare(all[y].Used) })
	if now.Sub(all[oldest].Used) > idleFor {
		delete(all, oldest)
	}
	return len(all) < maxModels
}

func (m *modelRecord) isDue(now time.Time, p pace) bool {
	hasMoved := func(from, to float64) bool { return math.Abs(to-from) > from/10 }
	age := now.Sub(m.read).Abs()
	was := m.readPace
	if m.reads < firstReads || hasMoved(was.rate, p.rate) || hasMoved(was.serviceTime, p.serviceTime) || hasMoved(was.batchWork, p.batchWork) {
		return age > readSoon-Step/2
	}
	return age >= readLate
}

// Learn takes every region's latest records of a model that [Book.Sample] has just returned.
func (b *Book) Learn(now time.Time, name core.ModelName, latest []usage.Request) {
	latest = requestrecords.Inferences(latest, string(name))
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.kept.Models[name]
	m.hasUnread = false
	m.read = now
	m.reads++
	m.readPace = b.paceLocked(name)
	recent := slices.DeleteFunc(slices.Clone(latest), func(r usage.Request) bool { return now.Sub(r.Time) > window })
	if shape, ok := ShapeOf(recent); ok {
		m.Shape = shape
	} else if shape, ok := ShapeOf(latest); ok {
		m.Shape = shape
	}
	m.keys = nil
	m.hasKeys = b.coversLocked(name, latest)
	if m.hasKeys {
		m.keys = keysOf(now, recent, &m.Shape)
	}
	for _, p := range b.statedPoolsLocked(name) {
		id := core.RegionID(p.Region)
		record := cmp.Or(m.Pools[id], new(poolRecord))
		m.Pools[id] = record
		runs := p.Runs(latest, b.snapshot.Region(id).Model(name).InFlight)
		runs = slices.DeleteFunc(runs, func(r podspeed.Run) bool { return !r.Ended.After(record.Until) })
		record.Add(now, runs)
		for _, r := range runs {
			if r.Ended.After(record.Until) && r.Ended.Before(now.Add(window)) {
				record.Until = r.Ended
			}
		}
	}
}

// coversLocked reports whether there are records from each region that has a tenth of a model's requests.
func (b *Book) coversLocked(name core.ModelName, latest []usage.Request) bool {
	byRegion, total := b.meter.rates(name)
	for region, rate := range byRegion {
		if rate > total/10 && !slices.ContainsFunc(latest, func(r usage.Request) bool { return r.Region == string(region) }) {
			return false
		}
	}
	return true
}

// Runs returns how the pool's own requests among the latest ones ran. inFlight is the number on its pods now.
func (p *Pool) Runs(latest []usage.Request, inFlight uint32) []podspeed.Run {
	own := slices.DeleteFunc(slices.Clone(latest), func(r usage.Request) bool { return r.Region != p.Region })
	limit := int(math.Ceil(p.Slots))
	if p.Unproven {
		limit = 0
	}
	return podspeed.Runs(own, limit, min(p.Slots, float64(inFlight)/float64(p.Pods)))
}
