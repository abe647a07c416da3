// Package peaks measures each model's load and its pods' throughput, and remembers the busiest minutes. Verdicts on
// the loss of a region and exported drills rest on it. It performs no I/O and reads no clock.
//
// book.go measures the minutes. select.go leaves a flood out of the peak, and gameday.go does the same for a game day.
// load.go gives What if the same peak as an export, and shared.go divides the pods that serve several models.
package peaks

import (
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// Report is the response to GET /api/v1/peaks.
type Report struct {
	// Since is when the director's records begin. Hours is for how long it ran on the days that were asked for.
	Since  time.Time `json:"since"`
	Hours  float64   `json:"recorded_hours"`
	Models []Model   `json:"models"`
	// Warnings say what the director could not record, and what it was asked to leave out.
	Warnings []string `json:"warnings,omitempty"`
	// Excluded lists the models of which all load was left out on request.
	Excluded []string `json:"excluded,omitempty"`
	// Uses lists what clients have used. RecordsUses is unset until the director has read that from the agents.
	Uses        []requirements.Use `json:"uses,omitempty"`
	RecordsUses bool               `json:"records_uses,omitempty"`
	// LeftOut describes traffic that may depend on one region, but is not recorded.
	LeftOut []string `json:"left_out,omitempty"`
}

// Forget removes a model or adapter that an operator has retired, so that its past use decides no verdict.
func (r *Report) Forget(name string) {
	r.Models = slices.DeleteFunc(r.Models, func(m Model) bool { return m.Name == name })
	r.Uses = slices.DeleteFunc(r.Uses, func(u requirements.Use) bool {
		return u.Model == name || u.Name == name || strings.HasPrefix(u.Name, name+"@")
	})
}

// Model is a model's highest peak, and its present pods.
type Model struct {
	Name  string `json:"model"`
	Peak  Peak   `json:"peak"`
	Pools []Pool `json:"regions"`
	// Days lists the busiest days, beginning with that of Peak.
	Days []Day `json:"busiest_days,omitempty"`
	// ContextTokens is the most cache that conversations have needed in any minute.
	ContextTokens float64 `json:"context_tokens,omitempty"`
	// UsualTail is the [Peak.Tail] of a usual minute, scaled up to the lengths of the peak's requests.
	UsualTail usage.Duration `json:"usual_tail_ms,omitempty"`
	RateNow   float64        `json:"requests_per_second_now,omitempty"`
}

// Day is the busiest minute of a day.
type Day struct {
	At   time.Time `json:"time"`
	Rate float64   `json:"requests_per_second"`
	Keys []KeyLoad `json:"keys,omitempty"`
}

// Peak is a model's load in one minute, without the requests of low priority.
type Peak struct {
	At   time.Time `json:"time"` // its end
	Rate float64   `json:"requests_per_second"`
	Shape
	Regions []Part           `json:"regions,omitempty"`
	Places  []Place          `json:"places,omitempty"` // the largest only
	Keys    []KeyLoad        `json:"keys,omitempty"`
	Mix     requirements.Mix `json:"mix,omitempty"`
	// ContextTokens is the cache that conversations needed.
	ContextTokens float64 `json:"context_tokens,omitempty"`

	isReduced bool // a key was left out
}

// Tail returns how long the slow responses took to begin, without their time in the gateways' queues. About one turn of
// a conversation in a hundred misses the cache, so a minute's p99 would include such a turn only by chance.
func (p *Peak) Tail() usage.Duration {
	if p.ContextTokens > 0 {
		return p.Slowest
	}
	return p.Unqueued
}

// work ranks peaks by their tokens.
func (p *Peak) work() float64 { return p.Rate * requirements.Work(p.Prompt.Mean, p.Answer.Mean) }

// Part is a region during a peak.
type Part struct {
	Region string  `json:"region"`
	Pods   int     `json:"pods"`
	Rate   float64 `json:"requests_per_second"` // that it served
}

// Place is a location of clients.
type Place struct {
	Cell  string  `json:"cell"`
	Lat   float64 `json:"lat"`
	Lon   float64 `json:"lon"`
	Share float64 `json:"share"`
}

// Pool describes one model's pods in one region.
type Pool struct {
	Region string `json:"region"`
	Pods   int    `json:"pods"`
	// Slots is the number of requests at once up to which a pod's size and speed are known.
	Slots float64 `json:"slots"`
	// NextBatch means that agents keep as many requests again waiting in a full pod.
	NextBatch bool `json:"next_batch,omitempty"`
	// Speed is absent if the pods have served too few requests.
	Speed *podspeed.Speed `json:"speed,omitempty"`
	// Throughput is what all pods are known to complete. Unproven means that they may complete more.
	Throughput float64 `json:"requests_per_second"`
	Unproven   bool    `json:"unproven,omitempty"`
	// Ceiling is the factor by which unproven pods may exceed Throughput. It is absent unless their slots are a known limit.
	Ceiling float64 `json:"ceiling,omitempty"`
	// Shared is set if the same pods serve another model that is in use.
	Shared bool `json:"shared,omitempty"`
	// TimeShare is then the model's part of their time, to which Throughput is reduced. Untested lists the other models that
	// may need less of that time than they have shown.
	TimeShare float64  `json:"time_share,omitempty"`
	Untested  []string `json:"untested_models,omitempty"`
	// CacheTokens is the mean size of a pod's cache. It is absent if that is unknown.
	CacheTokens float64 `json:"cache_tokens,omitempty"`
	// CacheUnproven means that a pod's cache is known to hold only ProvenCache tokens.
	CacheUnproven bool    `json:"cache_unproven,omitempty"`
	ProvenCache   float64 `json:"proven_cache_tokens,omitempty"`
}

// Fit sets the speed and throughput for requests of the given shape, and lowers Slots to where they are known.
func (p *Pool) Fit(h *podspeed.History, s Shape) {
	const tolerance = 1.2 // between the highest and the lowest throughput that agree with the history
	fit, ok := h.FitCached(p.Slots, s.Cached/max(1, s.Prompt.Mean))
	if !ok || s.Sample == 0 {
		p.Unproven = true
		return
	}
	slots := max(1, min(p.Slots, fit.Reach))
	least := podspeed.Throughput(fit.Slow, s.Prompt.Mean, s.Answer.Mean, slots)
	most := podspeed.Throughput(fit.Fast, s.Prompt.Mean, s.Answer.Mean, p.Slots)
	p.Slots = slots
	p.Speed = &fit.Slow
	p.Throughput = float64(p.Pods) * least
	if !p.Unproven && most > tolerance*least {
		p.Unproven = true
		p.Ceiling = most / least
	}
}
