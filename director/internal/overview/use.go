package overview

import (
	"maps"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// useWindow is the time constant with which a model's request count decays.
	useWindow = time.Minute

	// inUseCount is the decayed count from which a model is in use. One round of rhumb check regions stays below it
	// in all but large fleets.
	inUseCount = 10
)

// use describes the requests for a model in the whole fleet.
type use struct {
	count     float64   // decays only while a region lists the model, so it outlasts an outage
	listed    time.Time // when a region last listed the model
	requested time.Time // when a request last arrived
}

// recordUseLocked adds the requests of one sample.
func (r *Recorder) recordUseLocked(s core.Snapshot, added map[seriesKey]counts, now time.Time) {
	maps.DeleteFunc(r.uses, func(_ core.ModelName, u use) bool { return now.Sub(u.listed) > director.KnownFor })
	for _, region := range s.Regions() {
		for i := range region.Models {
			name := region.Models[i].Name
			u, known := r.uses[name]
			if !known && len(r.uses) == maxSeries || now.Sub(region.Heard) > maxStatusAge {
				continue
			}
			requests := added[seriesKey{region.ID, name}].requests
			u.count = u.count*math.Exp(-max(0, now.Sub(u.listed)).Seconds()/useWindow.Seconds()) + requests
			// A large region begins to list a model when it gets requests, so the first count is no increase.
			appeared := u.listed.Before(r.sampled) && region.Models[i].Arrivals > 0
			u.listed = now
			if requests > 0 || appeared {
				u.requested = now
			}
			r.uses[name] = u
		}
	}
}

// LastRequest returns when a request for a model last arrived in any region, or the zero time if none was seen.
func (r *Recorder) LastRequest(m core.ModelName) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.uses[m].requested
}

// MarkMissed sets Missed on the unlisted models that clients were using when the last region stopped listing them.
func (r *Recorder) MarkMissed(all []adminapi.Traffic) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range all {
		all[i].Missed = all[i].Unlisted && r.uses[core.ModelName(all[i].Model)].count >= inUseCount
	}
}
