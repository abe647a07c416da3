package rrl

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

var start = time.Unix(1e9, 0)

// flood sends rate queries per second from the given sources and counts the verdicts.
func flood(l *Limiter, kind Kind, begin time.Time, rate, seconds int, sources ...netip.Addr) (got [3]int) {
	for i := range rate * seconds {
		now := begin.Add(time.Duration(i) * time.Second / time.Duration(rate))
		got[l.Judge(sources[i%len(sources)], kind, now)]++
	}
	return got
}

func addresses(from string, n int) (all []netip.Addr) {
	addr := netip.MustParseAddr(from)
	for range n {
		all = append(all, addr)
		addr = addr.Next()
	}
	return all
}

// TestFloodsAreLimited floods from one address, from a network and from everywhere.
func TestFloodsAreLimited(t *testing.T) {
	slowtest.SkipSlow(t, "it computes at length in one goroutine")
	const rate = 100 // a burst of 100 more at first
	spread := addresses("198.51.100.0", 256)
	var everywhere, subnets []netip.Addr
	for i := range 100_000 {
		everywhere = append(everywhere, netip.AddrFrom4([4]byte{byte(i >> 12), byte(i >> 4), byte(i << 4), 1}))
	}
	for i := range 256 {
		subnets = append(subnets, netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 0, 1, 0, byte(i), 15: 1}))
	}
	tests := []struct {
		name       string
		each       int
		from       []netip.Addr
		least, top int // replies sent in 10 s
	}{
		{"within the limit", 100, addresses("192.0.2.1", 1), 1000, 1000},
		{"one address", 5000, addresses("192.0.2.1", 1), 1100, 1101},
		{"one IPv6 subnet", 5000, addresses("2001:db8::1", 1000), 1100, 1101},
		{"two addresses", 5000, addresses("192.0.2.1", 2), 2200, 2202},
		{"a network", 50_000, spread, 11 * rate * networkFactor, 11*rate*networkFactor + 1100},
		{"an IPv6 network", 50_000, subnets, 11 * rate * networkFactor, 11*rate*networkFactor + 1100},
		{"everywhere", 100_000, everywhere, 1_000_000, 1_000_000},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			l := New(Options{Data: rate, Slip: 2}, start)
			got := flood(l, Data, start, test.each, 10, test.from...)
			if got[Send] < test.least || got[Send] > test.top {
				t.Errorf("sent %d, want %d to %d", got[Send], test.least, test.top)
			}
			if slipped, dropped := got[Slip], got[Drop]; dropped-slipped < 0 || dropped-slipped > 1 {
				t.Errorf("slipped %d and dropped %d, want every second", slipped, dropped)
			}
		})
	}
}

// TestFloodSparesOtherSources checks that a flood does not affect other sources and that limits recover.
func TestFloodSparesOtherSources(t *testing.T) {
	l := New(Options{Data: 100, Other: 10, Slip: 1}, start)
	victim, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	if got := flood(l, Other, start, 1000, 2, victim); got[Send] > 31 || got[Drop] != 0 {
		t.Errorf("denials %v", got)
	}
	now := start.Add(2 * time.Second)
	if got := flood(l, Data, now, 100, 1, victim); got[Send] != 100 {
		t.Errorf("the flooded address's data: %v", got)
	}
	if got := flood(l, Other, now, 10, 1, other); got[Send] != 10 {
		t.Errorf("its neighbour's denials: %v", got)
	}
	if got := flood(l, Other, now.Add(2*time.Second), 10, 1, victim); got[Send] != 10 {
		t.Errorf("its own, later: %v", got)
	}
	l.Set(Options{})
	if got := flood(l, Other, now, 10_000, 1, victim); got[Send] != 10_000 {
		t.Errorf("without limits: %v", got)
	}
}

// TestLimitSurvivesFullTable checks that a limited source stays limited while spoofed sources fill the table.
func TestLimitSurvivesFullTable(t *testing.T) {
	slowtest.SkipSlow(t, "it computes at length in one goroutine")
	l := New(Options{Data: 1, Slip: 1}, start) // a reply takes a second: the table is full at once
	victim := netip.MustParseAddr("192.0.2.1")
	sent := 0
	for i := range 1_000_000 {
		now := start.Add(time.Duration(i) * time.Microsecond)
		if i%100 == 0 && l.Judge(victim, Data, now) == Send {
			sent++
		}
		l.Judge(netip.AddrFrom4([4]byte{byte(i>>16) + 1, byte(i >> 8), byte(i), 1}), Data, now)
	}
	if sent > 20 {
		t.Errorf("%d of 10000 replies sent to one address, want 2 or little more", sent)
	}
}

// TestWrap crosses the timestamp wraparound.
func TestWrap(t *testing.T) {
	l := New(Options{Data: 100, Slip: 1}, start)
	from := netip.MustParseAddr("192.0.2.1")
	end := start.Add((1 << timeBits) * time.Microsecond)
	if got := flood(l, Data, end.Add(-time.Second), 1000, 2, from); got[Send] < 300 || got[Send] > 301 {
		t.Errorf("sent %v", got)
	}
}

func TestConcurrent(t *testing.T) {
	l := New(Options{Data: 100}, start)
	from := netip.MustParseAddr("2001:db8::1")
	var sent atomic.Int32
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 1000 {
				if l.Judge(from, Data, start) == Send {
					sent.Add(1)
				}
			}
		})
	}
	all.Wait()
	// A reply is occasionally allowed after three failed compare-and-swaps.
	if n := sent.Load(); n < 100 || n > 300 {
		t.Errorf("%d sent at one moment, want the burst of 100", n)
	}
}

func TestCheck(t *testing.T) {
	for _, o := range []Options{{Data: -1}, {Slip: -1}, {Other: Most + 1}} {
		if o.Check() == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
	if err := DefaultOptions().Check(); err != nil {
		t.Error(err)
	}
}

func TestAllocations(t *testing.T) {
	l, from := New(DefaultOptions(), start), netip.MustParseAddr("2001:db8::1")
	if n := testing.AllocsPerRun(100, func() { l.Judge(from, Data, start) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkJudge(b *testing.B) {
	l := New(DefaultOptions(), start)
	all := addresses("10.0.0.0", 1<<16)
	now := start
	for i := 0; b.Loop(); i++ {
		now = now.Add(5 * time.Microsecond)
		l.Judge(all[i%len(all)], Data, now)
	}
}
