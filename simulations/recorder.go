package simulations

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/histogram"
)

// Request is the final outcome of one client request, including all retries.
type Request struct {
	// Arrived is when the client started the request.
	Arrived time.Duration
	// First is the time to first byte, including DNS, connecting and retries, or 0 if none
	// arrived.
	First time.Duration
	// Region is the index of the region whose pod served the request, or -1.
	Region int
	// Failed means that the client got no complete response after all retries.
	Failed bool
	// Cut means that the response was truncated after its first byte. It does not imply Failed,
	// because a client may retry.
	Cut bool
	// Resumed means that a gateway resumed the stream on another pod.
	Resumed bool
	// Forwarded means that the request spilled over to another region.
	Forwarded bool
	// Away means that the request was not served in the client's nearest region.
	Away bool
	// Sent is the number of pods that the request was sent to.
	Sent int
	// Model may be empty unless an expectation names it.
	Model core.ModelName
	// Load and Place are the request's load and its client's location. Conversation is the same for all turns of one, and
	// otherwise 0. Only virtual time sets them.
	Load         *Load
	Place        core.CellID
	Conversation uint64
}

// Recorder collects the events of a run and produces a [Result]. It is not safe for concurrent
// use.
//
// An [Expectation] covers the requests that arrived in its window, whenever they ended:
//
//   - ttft_p50, ttft_p99: quantiles of [Request.First], accurate to 1.6%. Requests that
//     received no byte count only as errors.
//   - errors, error_share: the number and fraction of failed requests.
//   - cut_streams: the number of truncated responses.
//   - overshoot: the highest ratio of load to slots over five consecutive seconds with ready
//     pods (or all such seconds, if fewer), in Region or in any region.
//   - recovered_within: the time from the start of the window until all remaining seconds are
//     healthy. A second is healthy if none of its requests failed or was cut, and the TTFT p99
//     of the five seconds starting there, without the two slowest requests, is at most twice
//     the baseline plus 0.5 s. The baseline is the p99 from Warm to the start of the window.
//     The bound fails if the last second is unhealthy.
//   - served: the fraction of requests served by Region.
//   - turns: how often a region's share of responses, over a sliding ten seconds, reverses by
//     more than 0.1 and more than sampling noise. It is the count for Region, or the highest.
//   - repeated: pod attempts per request; 1 means no retries.
//   - away: the fraction of requests that were not served in the client's nearest region.
//
// A bound fails if there is no data to measure it.
type Recorder struct {
	drill   *Drill
	ids     []core.RegionID
	seconds []second
	events  []Event
	// ttft holds one lazily allocated histogram per second.
	ttft []*histogram.Histogram
	// models holds the requests of each model that an expectation names.
	models map[core.ModelName]*Recorder
}

// second holds the counters for one second of a run.
type second struct {
	requests, errors, cut, sent               int
	resumed, forwarded, away, late, responses int
	served                                    []int
	load, slots                               []float64 // sums of samples
	samples                                   []int
}

// NewRecorder returns a recorder for one run of d. Region indexes in later calls refer to ids.
func NewRecorder(d *Drill, ids []core.RegionID) *Recorder {
	r := newRecorder(d, ids)
	r.models = map[core.ModelName]*Recorder{}
	for _, e := range d.Want {
		if e.Model != "" && r.models[e.Model] == nil {
			r.models[e.Model] = newRecorder(d, ids)
		}
	}
	return r
}

func newRecorder(d *Drill, ids []core.RegionID) *Recorder {
	n := int((d.For + time.Second - 1) / time.Second)
	r := &Recorder{drill: d, ids: slices.Clone(ids), seconds: make([]second, n), ttft: make([]*histogram.Histogram, n)}
	served, samples, loads := make([]int, n*len(ids)), make([]int, n*len(ids)), make([]float64, 2*n*len(ids))
	part := func(list []float64, i int) []float64 { return list[i*len(ids) : (i+1)*len(ids) : (i+1)*len(ids)] }
	for i := range r.seconds {
		low, high := i*len(ids), (i+1)*len(ids)
		r.seconds[i].served, r.seconds[i].samples = served[low:high:high], samples[low:high:high]
		r.seconds[i].load, r.seconds[i].slots = part(loads, 2*i), part(loads, 2*i+1)
	}
	return r
}

// Request records a finished request, unless it arrived after the end of the drill.
func (r *Recorder) Request(q Request) {
	i := int(q.Arrived / time.Second)
	if q.Arrived < 0 || i >= len(r.seconds) {
		return
	}
	if own := r.models[q.Model]; own != nil {
		own.Request(q)
	}
	s := &r.seconds[i]
	s.requests++
	s.sent += q.Sent
	if q.Region >= 0 {
		s.served[q.Region]++
		s.responses++
	}
	if q.First > 0 {
		if r.ttft[i] == nil {
			r.ttft[i] = new(histogram.Histogram)
		}
		r.ttft[i].Add(q.First)
	}
	for _, c := range [...]struct {
		is bool
		n  *int
	}{{q.Failed, &s.errors}, {q.Cut, &s.cut}, {q.Resumed, &s.resumed}, {q.Forwarded, &s.forwarded}, {q.Away, &s.away}, {q.Failed || q.First > InTime, &s.late}} {
		if c.is {
			*c.n++
		}
	}
}

// Again records n retries on pods, in addition to the attempts in [Request.Sent].
func (r *Recorder) Again(at time.Duration, n int) {
	if i := int(at / time.Second); at >= 0 && i < len(r.seconds) {
		r.seconds[i].sent += n
	}
}

// Load records a sample of a region's running and queued requests and its ready slots. Samples
// are averaged per second, and a second without samples repeats the previous value.
func (r *Recorder) Load(at time.Duration, region int, load, slots float64) {
	i := int(at / time.Second)
	if at < 0 || i >= len(r.seconds) {
		return
	}
	s := &r.seconds[i]
	s.samples[region]++
	s.load[region] += load
	s.slots[region] += slots
}

// Event records a human-readable event.
func (r *Recorder) Event(at time.Duration, format string, args ...any) {
	r.events = append(r.events, Event{At: at, What: fmt.Sprintf(format, args...)})
}

// Result summarizes the run and evaluates its expectations. The recorder must not be used
// afterwards.
func (r *Recorder) Result(policy string, live bool) *Result {
	d := r.drill
	r.averageSamples()
	result := &Result{Drill: d.Name, Policy: policy, Seed: d.Seed, Live: live, Regions: r.ids, Events: r.events}
	slices.SortStableFunc(result.Events, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	for i, s := range r.seconds {
		out := Second{Requests: s.requests, Errors: s.errors, Cut: s.cut, Sent: s.sent, Served: s.served, Load: s.load, Slots: s.slots}
		if h := r.ttft[i]; h != nil {
			out.P50, out.P99 = millis(h.Quantile(0.5)), millis(h.Quantile(0.99))
		}
		result.Requests += s.requests
		result.Seconds = append(result.Seconds, out)
	}
	m := measure{r, int(d.Warm / time.Second), len(r.seconds)}
	result.Totals = m.totals()
	for i := range d.Want {
		e := &d.Want[i]
		m.from, m.to = int(e.From/time.Second), int(e.end(d)/time.Second)
		for _, b := range e.bounds() {
			result.Checks = append(result.Checks, m.check(e, b))
		}
	}
	return result
}

// averageSamples converts the sums of load samples to means.
func (r *Recorder) averageSamples() {
	for i := range r.seconds {
		s := &r.seconds[i]
		for region, n := range s.samples {
			switch {
			case n > 0:
				s.load[region] /= float64(n)
				s.slots[region] /= float64(n)
			case i > 0:
				s.load[region], s.slots[region] = r.seconds[i-1].load[region], r.seconds[i-1].slots[region]
			}
		}
	}
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
