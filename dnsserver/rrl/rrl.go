// Package rrl limits the rate of replies to a source, so that a DNS server can't be
// used to flood whoever's address a sender forges (response-rate limiting). It
// decides by source, kind of reply and time, in memory of a fixed size.
package rrl

import (
	"fmt"
	"hash/maphash"
	"math"
	"net/netip"
	"sync/atomic"
	"time"
)

// Kind is a kind of reply. Each has a limit of its own, so that a flood of the one
// does not cost a client the other.
type Kind uint8

// Kinds of replies.
const (
	Data  Kind = iota // with records in the answer
	Other             // denials and errors: few for an honest client, who keeps them
	kinds
)

// Options are the limits. The zero value limits nothing.
type Options struct {
	// Data and Other are the replies a second to one address: an IPv4 address or an
	// IPv6 /64. 0 does not limit that kind.
	Data, Other int
	// Slip is how often a reply over the limit is sent all the same, without its
	// content, so that a client whose address it is comes by TCP or with a cookie:
	// 1 each time, 2 every second time, 0 never.
	Slip int
}

// DefaultOptions are limits that an honest resolver does not meet, and if it does,
// it gets its answer by TCP or with a cookie.
//
// One address of a large public resolver speaks for some thousand client networks,
// each of which it asks for once a TTL of 20 s and name: 500 a second are 10,000 of
// them. A forged address gets no more than 500 × 170 octets, 0.7 Mbit/s, of that.
// Denials are kept for all clients together: 100 a second leave room for a hundred
// names that somebody mistypes, and make a flood of random names cheap.
//
// Slip 1 sends no more octets than came, so that nothing is gained by forging, and no
// client waits in vain. A slip above 1 would also let a forger of replies have more
// time to guess (CVE-2013-5661).
func DefaultOptions() Options { return Options{Data: 500, Other: 100, Slip: 1} }

// Most is the highest limit: replies are counted in microseconds, of which one to a
// network still takes one.
const Most = int(time.Second/time.Microsecond) / network

// Check returns an error for limits that can't be.
func (o Options) Check() error {
	if min(o.Data, o.Other, o.Slip) < 0 || max(o.Data, o.Other) > Most {
		return fmt.Errorf("response rate limits must be between 0 (unlimited) and %d per second, and slip must not be negative", Most)
	}
	return nil
}

const (
	// network is how many times the limit of an address its whole network has, an
	// IPv4 /24 or an IPv6 /48: a flood spread over all of a victim's addresses is
	// limited as well, and a provider's 32 busy resolvers are not.
	network = 32
	// burst is for how long a source may have its limit at once, in microseconds:
	// resolvers ask for many names together after a restart.
	burst = uint64(time.Second / time.Microsecond)
	// ways are the places that a source can have in the table: one cache line.
	ways = 8
	// sets × ways × 8 octets are 512 KiB. A source is in the table for as long as its
	// last replies take at its rate, 10 ms for one denial, so that a flood of a million
	// a second from forged addresses fills a sixth of it.
	sets = 1 << 13
	// timeBits are those of a place that hold a time in microseconds. They wrap around
	// after 12 days: a source that sent then may be limited for a second. The other
	// bits tell sources apart.
	timeBits = 40
	timeMask = 1<<timeBits - 1
)

// Limiter counts replies. Its methods are safe for concurrent use.
type Limiter struct {
	seed   maphash.Seed
	begin  time.Time
	limits atomic.Pointer[Options]
	over   atomic.Uint32 // replies over a limit
	// table holds, per source, until when its replies so far take at its rate: a source
	// whose time has passed is the same as one never seen.
	table [sets * ways]atomic.Uint64
}

// New returns a limiter.
func New(o Options, now time.Time) *Limiter {
	l := &Limiter{seed: maphash.MakeSeed(), begin: now}
	l.Set(o)
	return l
}

// Set changes the limits.
func (l *Limiter) Set(o Options) { l.limits.Store(&o) }

// Verdict is what to do with a reply.
type Verdict uint8

// Verdicts.
const (
	Send Verdict = iota
	Slip         // send it without its content
	Drop
)

// Judge counts a reply to source at now, and says what to do with it.
func (l *Limiter) Judge(source netip.Addr, kind Kind, now time.Time) Verdict {
	o := l.limits.Load()
	rate := o.Data
	if kind == Other {
		rate = o.Other
	}
	if rate == 0 {
		return Send
	}
	source = source.Unmap()
	at, each := uint64(now.Sub(l.begin)/time.Microsecond)&timeMask, burst/uint64(rate)
	// The address of 16 octets, of which a source has the first ones, and the kind.
	key := [17]byte{16: byte(kind)}
	size, whole := 8, 6
	if source.Is4() {
		addr := source.As4()
		copy(key[:], addr[:])
		size, whole = 4, 3
	} else {
		addr := source.As16()
		copy(key[:size], addr[:])
	}
	one := l.take(maphash.Bytes(l.seed, key[:]), at, each)
	clear(key[whole:size])
	key[15] = byte(whole) // an address of zeros at its end is not its network
	if one && l.take(maphash.Bytes(l.seed, key[:]), at, each/network) {
		return Send
	}
	if o.Slip > 0 && l.over.Add(1)%uint32(o.Slip) == 0 {
		return Slip
	}
	return Drop
}

// take counts a reply, which takes each at its rate, for the source with a hash, and
// reports whether it is within the limit. One that is not is not counted: a source has its
// limit however much more it asks.
func (l *Limiter) take(hash, at, each uint64) bool {
	tag := hash >> timeBits
	set := l.table[hash%sets*ways:][:ways]
	// Others may write at the same time. Who loses three times lets one reply through.
	for range 3 {
		place, before, left := 0, uint64(0), uint64(math.MaxUint64)
		for i := range set {
			entry := set[i].Load()
			ahead := (entry - at) & timeMask
			if ahead > 2*burst { // passed: no source gets as far ahead
				ahead = 0
			}
			if entry>>timeBits == tag {
				place, before, left = i, entry, ahead
				break
			}
			if ahead < left { // of strangers, who needs it least gives up its place
				place, before, left = i, entry, ahead
			}
		}
		if before>>timeBits != tag {
			left = 0
		}
		if left > burst {
			return false
		}
		if set[place].CompareAndSwap(before, tag<<timeBits|(at+left+each)&timeMask) {
			return true
		}
	}
	return true
}
