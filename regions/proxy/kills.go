package proxy

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// A request that kills engines is stopped after two pods in the whole fleet. This file carries the count between
// regions, and from a client's try to its next one.

const (
	// killsHeader counts the pods that have died in a row while running the request. It goes with a request to another
	// region, and with an error response. In a response to a peer, 0 means that only healthy pods dropped the request.
	killsHeader = "Rhumb-Pods-Lost"
	// killsMark precedes that count in the error message of a stream that has begun.
	killsMark = "pods-lost="
)

// parseKills returns the count at the start of text, or 0.
func parseKills(text string) int {
	if text == "" {
		return 0
	}
	n, _ := strconv.Atoi(text[:1]) // anything else is no count
	return min(n, retry.MaxKills)
}

// reportedKills returns the count that the attempt's region has reported.
func (a *remoteAttempt) reportedKills() int {
	var message string
	if podErr, ok := errors.AsType[*resume.PodError](a.bodyErr); ok {
		message = podErr.Text
	} else if a.res != nil && a.bodyErr != nil {
		message = a.trailers().Get(rpc.MessageHeader)
	}
	_, count, _ := strings.Cut(message, killsMark)
	return max(a.kills, parseKills(count))
}

// shareKill tells another region that a pod has died with the request.
func (x *exchange) shareKill(h http.Header) {
	if x.policy.IsCrashSuspect() {
		h.Set(killsHeader, "1")
	}
}

// reportKills adds the count to the headers of an error response.
func (x *exchange) reportKills(h http.Header) {
	kills := min(x.policy.Kills(), retry.MaxKills)
	droppedByHealthyPod := x.current != nil && x.current.cause == retry.Aborted && x.current.fate == retry.Alive
	spilledInMayGoOn := droppedByHealthyPod && x.isSpilledIn()
	if kills > 0 || spilledInMayGoOn {
		h.Set(killsHeader, strconv.Itoa(kills))
	}
	if kills == retry.MaxKills {
		h.Set(shouldRetryHeader, "false")
		h.Del("Retry-After")
	}
}

// killsNote returns the count as the end of a stream's error message, or "".
func (x *exchange) killsNote() string {
	switch kills := x.policy.Kills(); {
	case kills >= retry.MaxKills:
		return fmt.Sprintf("; two pods in a row have died while running this request, so do not send it again (%s%d)", killsMark, retry.MaxKills)
	case kills > 0 && x.wantsOffer(): // the caller can continue the stream
		return fmt.Sprintf(" (%s%d)", killsMark, kills)
	default:
		return ""
	}
}

const (
	// killerMemory is how long a failed request is remembered. It covers the retries of the usual SDKs.
	killerMemory = time.Minute
	maxKillers   = 1024
)

// killers remembers the failed requests with which a pod has died. Each has two entries, from [exchange.outline] and
// [exchange.digest], so that other requests' bodies need not be hashed.
type killers struct {
	seed   maphash.Seed
	until  *lru.Cache[uint64, time.Time]
	latest atomic.Pointer[time.Time] // the latest time among the entries, which spares other requests the lookup
}

func newKillers() *killers {
	until, _ := lru.New[uint64, time.Time](2 * maxKillers) // fails only for a size below 1
	return &killers{seed: maphash.MakeSeed(), until: until}
}

func (k *killers) has(now time.Time, hash uint64) bool {
	until, known := k.until.Get(hash)
	return known && now.Before(until)
}

// outline hashes the request's key, path and size.
func (x *exchange) outline() uint64 {
	type outline struct {
		key, path string
		size      int64
	}
	return maphash.Comparable(x.proxy.killers.seed, outline{x.req.Key, x.in.URL.Path, x.body.Length()})
}

// digest hashes the request's outline and body. It reports false if the body is not at hand.
func (x *exchange) digest() (uint64, bool) {
	if !x.body.Whole() {
		return 0, false
	}
	var h maphash.Hash
	h.SetSeed(x.proxy.killers.seed)
	maphash.WriteComparable(&h, x.outline())
	_, err := io.Copy(&h, x.body.Content())
	return h.Sum64(), err == nil
}

// recallEarlierKill tells the policy if a pod has died with this request before.
func (x *exchange) recallEarlierKill() {
	if len(x.in.Header[killsHeader]) > 0 {
		x.policy.CarryKill()
		return
	}
	k := x.proxy.killers
	latest := k.latest.Load()
	if latest == nil || x.begun.After(*latest) || !k.has(x.begun, x.outline()) {
		return
	}
	if digest, ok := x.digest(); ok && k.has(x.begun, digest) {
		x.policy.CarryKill()
	}
}

// rememberKill records a request that has failed after a pod died with it, since its client may send it again.
func (x *exchange) rememberKill() {
	if !x.policy.IsCrashSuspect() {
		return
	}
	if digest, ok := x.digest(); ok {
		until := x.proxy.opts.Now().Add(killerMemory)
		x.proxy.killers.until.Add(x.outline(), until)
		x.proxy.killers.until.Add(digest, until)
		x.proxy.killers.latest.Store(&until)
	}
}
