package link

import (
	"math/rand/v2"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const (
	ms     = time.Millisecond
	packet = 1250 // bytes: 10,000 bits
)

func seeded(s Shape, seed uint64) *Link { return New(s, rand.New(rand.NewPCG(seed, 0))) }

// TestSteps checks the arrival times of scripted packet sequences.
func TestSteps(t *testing.T) {
	type step struct {
		now  time.Duration
		set  *Shape // before the packet
		want time.Duration
		n    int
	}
	tests := []struct {
		name  string
		shape Shape
		steps []step
	}{
		{"nothing", Shape{}, []step{{now: 5 * ms, want: 5 * ms, n: 1}}},
		{"delay", Shape{Delay: 40 * ms}, []step{{now: 0, want: 40 * ms, n: 1}, {now: ms, want: 41 * ms, n: 1}}},
		{"all lost", Shape{Loss: Whole}, []step{{n: 0}, {now: ms, n: 0}}},
		{"all twice", Shape{Delay: ms, Duplicate: Whole}, []step{{now: 0, want: ms, n: 2}}},
		{"all held back", Shape{Delay: 40 * ms, Reorder: Whole}, []step{{now: 0, want: 60 * ms, n: 1}}},
		{"held back without delay", Shape{Reorder: Whole}, []step{{now: 0, want: ms, n: 1}}},
		// 10,000 bits at 1 Mbit/s are 10 ms.
		{"rate", Shape{Delay: 5 * ms, Rate: mbit}, []step{
			{now: 0, want: 15 * ms, n: 1},
			{now: 0, want: 25 * ms, n: 1},
			{now: 50 * ms, want: 65 * ms, n: 1}, // idle time earns nothing
			{now: 50 * ms, want: 75 * ms, n: 1},
		}},
		{"queue", Shape{Rate: mbit, Queue: 15 * ms}, []step{
			{now: 0, want: 10 * ms, n: 1},
			{now: 0, want: 20 * ms, n: 1},
			{now: 0, n: 0}, // would wait 20 ms
			{now: 5 * ms, want: 30 * ms, n: 1},
		}},
		{"a slow line takes a packet when idle", Shape{Rate: kbit, Queue: ms}, []step{{now: 0, want: 10 * time.Second, n: 1}, {now: 0, n: 0}}},
		{"packets in flight survive a cut", Shape{Delay: 40 * ms}, []step{
			{now: 0, want: 40 * ms, n: 1},
			{now: ms, set: &Shape{Delay: 40 * ms, Cut: true}, n: 0},
			{now: 2 * ms, set: &Shape{Delay: 40 * ms}, want: 42 * ms, n: 1},
		}},
		{"a shorter delay keeps the order", Shape{Delay: 40 * ms}, []step{
			{now: 0, want: 40 * ms, n: 1},
			{now: ms, set: &Shape{Delay: 10 * ms}, want: 40 * ms, n: 1},
			{now: 35 * ms, want: 45 * ms, n: 1},
		}},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			l := seeded(test.shape, 1)
			for i, s := range test.steps {
				if s.set != nil {
					l.Set(*s.set)
				}
				got := l.Send(packet, s.now)
				if got.Copies != s.n || (s.n > 0 && got.At != s.want) {
					t.Errorf("packet %d at %v: %d at %v, want %d at %v", i, s.now, got.Copies, got.At, s.n, s.want)
				}
			}
		})
	}
}

func shapes() *rapid.Generator[Shape] {
	return rapid.Custom(func(t *rapid.T) Shape {
		return Shape{
			Delay: time.Duration(rapid.Int64Range(0, int64(time.Second)).Draw(t, "delay")), Jitter: time.Duration(rapid.Int64Range(0, int64(100*ms)).Draw(t, "jitter")),
			Loss: Share(rapid.IntRange(0, int(Whole)).Draw(t, "loss")), Duplicate: Share(rapid.IntRange(0, int(Whole)).Draw(t, "duplicate")),
			Rate:  Rate(rapid.SampledFrom([]int64{0, 1000, 1_000_000, 1_000_000_000}).Draw(t, "rate")),
			Queue: time.Duration(rapid.Int64Range(0, int64(time.Second)).Draw(t, "queue")), Cut: rapid.IntRange(0, 9).Draw(t, "cut") == 0,
		}
	})
}

// TestOrder checks, under changing settings, that no packet arrives early or out of order
// and that each is counted once.
func TestOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := seeded(Shape{}, rapid.Uint64().Draw(t, "seed"))
		var now, last time.Duration
		var arrived uint64
		for range rapid.IntRange(1, 200).Draw(t, "packets") {
			if rapid.IntRange(0, 9).Draw(t, "set") == 0 {
				l.Set(shapes().Draw(t, "shape"))
			}
			now += time.Duration(rapid.Int64Range(0, int64(20*ms)).Draw(t, "gap"))
			fate := l.Send(rapid.IntRange(20, 1500).Draw(t, "size"), now)
			if fate.Copies == 0 {
				continue
			}
			arrived++
			if fate.At < now+l.Shape().Delay || fate.At < last {
				t.Fatalf("arrives at %v, sent at %v with %v, the last at %v", fate.At, now, l.Shape(), last)
			}
			last = fate.At
		}
		if c := l.Counts(); arrived+c.Cut+c.Full+c.Lost != c.Packets {
			t.Fatalf("%d arrived of %+v", arrived, c)
		}
	})
}

// TestRate checks that, for any sending pattern, throughput since the first packet
// exceeds the rate by at most one packet.
func TestRate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := seeded(Shape{Rate: mbit}, 1)
		var now time.Duration
		var bits int64
		first := time.Duration(-1)
		for range rapid.IntRange(1, 200).Draw(t, "packets") {
			now += time.Duration(rapid.Int64Range(0, int64(20*ms)).Draw(t, "gap"))
			size := rapid.IntRange(20, 1500).Draw(t, "size")
			fate := l.Send(size, now)
			if fate.Copies == 0 {
				continue
			}
			if first < 0 {
				first = now
			}
			bits += int64(size) * 8
			if least := time.Duration(bits * int64(time.Second) / int64(mbit)); fate.At < first+least-200 { // ns, rounded down for each packet
				t.Fatalf("%d bits within %v", bits, fate.At-first)
			}
		}
	})
}

// TestImpairmentProbabilities checks that observed frequencies are within five standard deviations of the
// settings. The seed is fixed.
func TestImpairmentProbabilities(t *testing.T) {
	const n = 200_000
	l := seeded(Shape{Delay: 10 * ms, Jitter: 10 * ms, Loss: 10_000, Duplicate: 20_000, Reorder: 50_000}, 7)
	var now, sum time.Duration
	overtaken, arrived := 0, 0
	var last time.Duration
	for range n {
		now += 30 * ms // spaced so that jitter never queues a packet
		fate := l.Send(packet, now)
		if fate.Copies == 0 {
			continue
		}
		arrived++
		sum += fate.At - now
		if fate.At < last {
			overtaken++
		}
		last = fate.At
	}
	c := l.Counts()
	for _, x := range []struct {
		name             string
		got, want, slack uint64
	}{{"lost", c.Lost, n / 100, 230}, {"duplicated", c.Duplicated, n * 99 / 100 / 50, 320}, {"reordered", c.Reordered, n * 99 / 100 / 20, 490}} {
		if x.got < x.want-x.slack || x.got > x.want+x.slack {
			t.Errorf("%s: %d of %d, want about %d", x.name, x.got, n, x.want)
		}
	}
	// 10 ms, half of 10 ms of jitter, and a twentieth of half the delay.
	if mean := sum / time.Duration(arrived); mean < 15200*time.Microsecond || mean > 15300*time.Microsecond {
		t.Errorf("the mean delay is %v, want about 15.25ms", mean)
	}
	if overtaken > 0 {
		t.Errorf("%d overtaken by packets that came 30 ms later", overtaken)
	}
}

// TestReorder checks that only held-back packets are overtaken.
func TestReorder(t *testing.T) {
	l := seeded(Shape{Delay: 40 * ms, Reorder: 100_000}, 3)
	arrivals := make([]time.Duration, 0, 1000)
	for i := range 1000 {
		arrivals = append(arrivals, l.Send(packet, time.Duration(i)*ms).At)
	}
	overtaken := 0
	for i := 1; i < len(arrivals); i++ {
		if arrivals[i] < arrivals[i-1] {
			overtaken++
		}
	}
	if held := int(l.Counts().Reordered); overtaken == 0 || overtaken > held {
		t.Errorf("%d overtaken, %d held back", overtaken, held)
	}
}

// TestSameSeed checks that a seed determines the outcomes, and that losses are
// independent of other settings.
func TestSameSeed(t *testing.T) {
	plain, same := seeded(Shape{Loss: 100_000}, 9), seeded(Shape{Loss: 100_000}, 9)
	other := seeded(Shape{Loss: 100_000, Delay: 40 * ms, Jitter: 20 * ms, Reorder: 300_000, Duplicate: 300_000}, 9)
	differ := seeded(Shape{Loss: 100_000}, 10)
	different := 0
	for i := range 1000 {
		now := time.Duration(i) * ms
		a, b, c, d := plain.Send(packet, now), same.Send(packet, now), other.Send(packet, now), differ.Send(packet, now)
		if a != b || (a.Copies == 0) != (c.Copies == 0) {
			t.Fatalf("packet %d: %+v, %+v and %+v", i, a, b, c)
		}
		if a != d {
			different++
		}
	}
	if different == 0 {
		t.Error("a different seed gave the same outcomes")
	}
}
