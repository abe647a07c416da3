package pool

import (
	"math/bits"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

const (
	// sizeBuckets is the number of power-of-two buckets by which latencies are grouped, by the size of the prompt or the
	// response. Bucket 0 is for unknown sizes, and the last for 4 MiB and more.
	sizeBuckets = 24

	// promptBuckets is the number of power-of-four prompt buckets for
	// non-streamed responses. They are coarser because each is subdivided by
	// response size.
	promptBuckets = sizeBuckets / 2

	// slowestPace is the highest pace that is recorded for one request.
	slowestPace = 1000 * regions.Whole
)

// baseline holds a model's mean latencies by request size. Pods are compared
// only on similar requests; otherwise one that happened to get short requests
// would look fast and attract more traffic.
type baseline struct {
	// ttft is the time to first byte of streamed responses, by prompt size.
	ttft [sizeBuckets]balance.Mean[regions.Micros]
	// streamed and whole are service times by response size. Non-streamed ones
	// are also indexed by prompt size, since their time may depend on the input
	// alone.
	streamed [sizeBuckets]balance.Mean[regions.Micros]
	whole    [promptBuckets][sizeBuckets]balance.Mean[regions.Micros]
	// running is the duration of non-streamed responses by prompt size, less any wait behind other requests inside the pod.
	running [promptBuckets]balance.Mean[regions.Micros]
}

// sizeBucket returns the index under which the baseline keeps the mean latency for a prompt or response of n bytes. Each
// bucket covers sizes up to twice those of the previous bucket.
func sizeBucket(n int) int { return min(bits.Len(uint(max(0, n))), sizeBuckets-1) }

// promptBucket returns the index under which the baseline keeps the mean duration of responses that are not streamed, for a
// prompt of n bytes. Each bucket covers sizes up to four times those of the previous bucket.
func promptBucket(n int) int { return sizeBucket(n) / 2 }

// ttftFor returns the mean time to first byte for a prompt size.
func (u *baseline) ttftFor(prompt int) *balance.Mean[regions.Micros] {
	return &u.ttft[sizeBucket(prompt)]
}

// serviceTimeFor returns the mean service time of requests similar to out.
func (u *baseline) serviceTimeFor(out regions.Outcome) *balance.Mean[regions.Micros] {
	if out.Parts {
		return &u.streamed[sizeBucket(out.Answer)]
	}
	return &u.whole[promptBucket(out.Prompt)][sizeBucket(out.Answer)]
}

// pace returns the pace of a request with the latency took. The parameter of is the mean latency of similar requests, to
// which pace then adds took. If the mean has no samples, the pace is 1.
func (o *Options) pace(now time.Time, of *balance.Mean[regions.Micros], took regions.Micros) regions.Permille {
	expected := of.Value()
	of.Add(now, took, o.HalfLife)
	if expected <= 0 {
		return regions.Whole
	}
	return regions.Permille(min(int64(took)*int64(regions.Whole)/int64(expected), int64(slowestPace)))
}
