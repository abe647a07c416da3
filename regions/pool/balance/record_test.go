package balance

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// epoch is where the tests' time begins.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func at(d time.Duration) time.Time { return epoch.Add(d) }

// fleet simulates idle 8-slot pods with given relative latencies.
type fleet struct {
	among []Candidate
	pace  []core.Permille // relative latency; 0 means failure
	got   []int
	claim uint64
}

func newFleet(paces ...core.Permille) *fleet {
	f := &fleet{pace: paces, got: make([]int, len(paces)), among: candidates(len(paces), 8)}
	for i := range f.among {
		f.among[i].Record = &Record{}
	}
	return f
}

// send gives one request to a pod, which is answered at once but held if hold is
// true.
func (f *fleet) send(now time.Time, s Selector, hold bool) int {
	i := s.Select(now, core.Query{}, f.among)
	c := &f.among[i]
	f.claim++
	c.LastClaim = f.claim
	f.got[i]++
	c.Record.Claimed()
	if f.pace[i] == 0 {
		c.Record.Failed(now, c.InFlight, true)
	} else {
		c.Record.Answered(now, f.pace[i], c.InFlight)
	}
	if hold {
		c.InFlight++
		c.ModelInFlight++
	}
	return i
}

// timed are the selectors that go by time to first byte.
func timed() map[string]Selector {
	return map[string]Selector{"peak-ewma": NewPeakEWMA(rng()), "lanes": NewLanes()}
}

func TestFastPodsAreChosen(t *testing.T) {
	for name, s := range timed() {
		f := newFleet(1000, 1000, 4000, 1000)
		for n := range 400 {
			f.send(at(time.Duration(n)*10*time.Millisecond), s, false)
		}
		if f.got[2] > 20 || f.got[0]+f.got[1]+f.got[3] < 380 {
			t.Errorf("%s: the slow pod of four had %d of 400", name, f.got[2])
		}
	}
}

// TestFailuresAreNotFast checks that a pod that fails immediately does not
// attract traffic.
func TestFailuresAreNotFast(t *testing.T) {
	for name, s := range timed() {
		f := newFleet(1000, 0, 1000, 1000)
		for n := range 400 {
			f.send(at(time.Duration(n)*10*time.Millisecond), s, false)
		}
		if f.got[1] > 20 {
			t.Errorf("%s: the failing pod of four had %d of 400", name, f.got[1])
		}
	}
}

// TestRecoveredPodRegainsShare checks that a pod that is no longer slow regains its
// share.
func TestRecoveredPodRegainsShare(t *testing.T) {
	for name, s := range timed() {
		f := newFleet(1000, 1000, 5000)
		for n := range 300 {
			f.send(at(time.Duration(n)*100*time.Millisecond), s, false)
		}
		before := f.got[2]
		f.pace[2] = 500
		for n := range 1200 {
			f.send(at(30*time.Second+time.Duration(n)*100*time.Millisecond), s, false)
		}
		if got := f.got[2] - before; got < 300 {
			t.Errorf("%s: twice as fast as the others for two minutes, it had %d of 1,200", name, got)
		}
	}
}

// TestLoadCountsAtOnce checks that a burst does not all go to the fastest pod.
func TestLoadCountsAtOnce(t *testing.T) {
	for name, s := range timed() {
		f := newFleet(900, 1000, 1000, 1000)
		for n := range 200 {
			f.send(at(time.Duration(n)*time.Millisecond), s, false)
		}
		for i := range f.got {
			f.got[i] = 0
		}
		for range 40 {
			i := s.Select(at(time.Second), core.Query{}, f.among)
			f.among[i].InFlight++
			f.among[i].ModelInFlight++
			f.among[i].Record.Claimed()
			f.got[i]++
		}
		for i, n := range f.got {
			if n > 15 {
				t.Errorf("%s: %d of 40 requests at once went to pod %d", name, n, i)
			}
		}
	}
}

// TestNewPodGetsOneRequest checks that a pod without samples gets only one
// request until it responds.
func TestNewPodGetsOneRequest(t *testing.T) {
	for name, s := range timed() {
		f := newFleet(1000, 1000, 1000)
		for n := range 100 {
			f.send(at(time.Duration(n)*time.Millisecond), s, false)
		}
		f.among[1].Record = &Record{}
		f.among[0].InFlight, f.among[0].ModelInFlight = 1, 1
		f.among[2].InFlight, f.among[2].ModelInFlight = 1, 1
		got := 0
		for range 60 {
			if i := s.Select(at(time.Second), core.Query{}, f.among); i == 1 {
				got++
				f.among[1].InFlight, f.among[1].ModelInFlight = 1, 1
				f.among[1].Record.Claimed()
			}
		}
		if got != 1 {
			t.Errorf("%s: a pod that has not answered yet had %d of 60", name, got)
		}
	}
}

// TestSlowPodGetsLessLoad: a pod that takes three times as long is filled to a third.
func TestSlowPodGetsLessLoad(t *testing.T) {
	all := candidates(3, 24)
	all[1].Pace, all[2].Pace = 3000, 1000
	got := [3]int{}
	for range 49 {
		i := LeastConnections{}.Select(epoch, core.Query{}, all)
		all[i].InFlight++
		all[i].ModelInFlight++
		got[i]++
	}
	if got != [3]int{21, 7, 21} {
		t.Errorf("%v, want 21, 7 and 21", got)
	}
}

// TestRandomTieBreak checks that agents with identical state start with different
// pods.
func TestRandomTieBreak(t *testing.T) {
	all := candidates(4, 8)
	for i := range all {
		all[i].Draw = uint32((i + 2) % 4)
	}
	for name, s := range map[string]Selector{"least-connections": LeastConnections{}, "round-robin": RoundRobin{}} {
		if got := s.Select(epoch, core.Query{}, all); got != 2 {
			t.Errorf("%s: %d, want the one that was drawn first", name, got)
		}
	}
}

func TestHashOnAffinity(t *testing.T) {
	s, err := ByName("hash", rng())
	if err != nil {
		t.Fatal(err)
	}
	all, homes := candidates(8, 8), map[int]bool{}
	for k := range 100 {
		req := core.Query{Request: core.Request{URI: "/a"}, Affinity: fmt.Sprint("session-", k)}
		home := s.Select(epoch, req, all)
		req.URI = "/b"
		if again := s.Select(at(time.Hour), req, all); again != home {
			t.Fatalf("session %d moved from %d to %d", k, home, again)
		}
		homes[home] = true
	}
	if len(homes) != 8 {
		t.Errorf("%d of 8 pods are used", len(homes))
	}
	all[3].InFlight, all[3].ModelInFlight = 7, 7
	if got := s.Select(epoch, core.Query{}, all); got == 3 {
		t.Error("a request without affinity must go to the least loaded pod")
	}
}

// TestHashMovesFewKeys: a pod that is added takes about its share of the keys, and
// no other key moves.
func TestHashMovesFewKeys(t *testing.T) {
	s := Hash{Key: affinityKey}
	before, after := candidates(15, 8), candidates(16, 8)
	moved := 0
	const keys = 4000
	for k := range keys {
		req := core.Query{Affinity: fmt.Sprint(k)}
		old, now := s.Select(epoch, req, before), s.Select(epoch, req, after)
		if old == now {
			continue
		}
		if now != 15 {
			t.Fatalf("key %d moved from %d to %d, and only 15 is new", k, old, now)
		}
		moved++
	}
	// A sixteenth of 4,000 with a standard deviation of 15.
	if moved < 190 || moved > 310 {
		t.Errorf("%d of %d keys moved, want about 250", moved, keys)
	}
}

func TestRecordIsAMedianOfTheRecent(t *testing.T) {
	var r Record
	for i, pace := range []core.Permille{900, 1000, 1100, 9000, 1000} {
		r.Claimed()
		r.Answered(at(time.Duration(i)*time.Second), pace, i)
	}
	if pace, _ := r.paceAt(at(5*time.Second), 0); pace != 1000 {
		t.Errorf("pace %d, want 1000", pace)
	}
	if _, known := r.paceAt(at(35*time.Second), 0); known {
		t.Error("samples did not expire after 30 s")
	}
	for i := range 100 {
		r.Claimed()
		r.Answered(at(time.Minute), core.Permille(500+10*i), i)
	}
	if pace, _ := r.paceAt(at(time.Minute), 85); pace != 1360 {
		t.Errorf("at 85 in flight pace %d, want that of 84 to 88", pace)
	}
	if pace, _ := r.paceAt(at(time.Minute), 99); pace != 1470 {
		t.Errorf("at 99 in flight pace %d, want that of 95 to 99", pace)
	}
	r.Claimed()
	r.Forget()
	if _, known := r.paceAt(at(time.Minute), 0); known || r.Waited() != 1 {
		t.Errorf("known: %t, %d waited for", known, r.Waited())
	}
	r.Dropped()
	r.Dropped()
	if r.Waited() != 0 {
		t.Error("less than none is waited for")
	}
}

// TestPeak checks that the peak EWMA rises immediately and decays toward zero.
func TestPeak(t *testing.T) {
	var r Record
	r.Answered(epoch, 1000, 0)
	r.Answered(at(time.Second), 4000, 0)
	if got := r.peak(at(time.Second)); got != 4000 {
		t.Errorf("a peak is %v", got)
	}
	r.Answered(at(2*time.Second), 1000, 0)
	if got := r.peak(at(2 * time.Second)); got < 3500 || got >= 4000 {
		t.Errorf("one fast request later %v", got)
	}
	if got := r.peak(at(2 * time.Minute)); got > 1 {
		t.Errorf("two minutes later %v", got)
	}
}

func BenchmarkSelect(b *testing.B) {
	for _, name := range Names() {
		b.Run(name, func(b *testing.B) {
			s, err := ByName(name, rng())
			if err != nil {
				b.Fatal(err)
			}
			all := candidates(100, 8)
			for i := range all {
				all[i].Record = &Record{}
				for n := range recentSamples {
					all[i].Record.Answered(epoch, core.Permille(900+13*i%200), n)
				}
			}
			req := core.Query{Request: core.Request{Client: netip.MustParseAddr("192.0.2.7"), URI: "/v2/models/llama/generate"}, Affinity: "session-7"}
			b.ReportAllocs()
			for b.Loop() {
				s.Select(epoch, req, all)
			}
		})
	}
}

// TestClientAddressHashing checks that IPv4 and IPv4-mapped addresses hash alike,
// and that an unknown client goes to the least loaded pod.
func TestClientAddressHashing(t *testing.T) {
	s, all := Hash{Key: clientKey}, candidates(32, 8)
	for last := range byte(20) {
		plain := netip.AddrFrom4([4]byte{192, 0, 2, last})
		mapped := netip.AddrFrom16(plain.As16())
		if a, b := s.Select(epoch, core.Query{Request: core.Request{Client: plain}}, all), s.Select(epoch, core.Query{Request: core.Request{Client: mapped}}, all); a != b {
			t.Errorf("%v is at pod %d, and mapped at %d", plain, a, b)
		}
	}
	for i := range all {
		all[i].InFlight, all[i].ModelInFlight = i+1, i+1
	}
	if got := s.Select(epoch, core.Query{}, all); got != 0 {
		t.Errorf("an unknown client went to pod %d, not the least loaded", got)
	}
}
