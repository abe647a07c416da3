package link

import (
	"bytes"
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestFlight compares the heap with a sorted list, while packets come and go.
func TestFlight(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var f Flight
		var want []Parcel
		var now time.Duration
		for i := range rapid.IntRange(1, 100).Draw(t, "steps") {
			if rapid.Bool().Draw(t, "add") {
				p := Parcel{At: now + time.Duration(rapid.IntRange(0, 5).Draw(t, "at")), To: i, Packet: bytes.Repeat([]byte{byte(i)}, i%7)}
				if !f.Add(p.Packet, p.To, p.At) {
					t.Fatal("full")
				}
				want = append(want, p)
				slices.SortStableFunc(want, func(a, b Parcel) int { return cmp.Compare(a.At, b.At) })
				continue
			}
			now += time.Duration(rapid.IntRange(0, 5).Draw(t, "step"))
			got := f.Due(now, make([]Parcel, 0, 3))
			for _, p := range got {
				if p.At > now || p.At != want[0].At || p.To != want[0].To || !bytes.Equal(p.Packet, want[0].Packet) {
					t.Fatalf("got %+v, want %+v", p, want[0])
				}
				want = want[1:]
			}
			f.Reuse(got)
			if next, ok := f.Next(); ok != (len(want) > 0) || (ok && next != want[0].At) {
				t.Fatalf("next %v %v, want %v", next, ok, want)
			}
			if len(got) < 3 && len(want) > 0 && want[0].At <= now {
				t.Fatalf("left %+v at %v", want[0], now)
			}
		}
	})
}

func TestFlightIsBounded(t *testing.T) {
	packet := make([]byte, 1500)
	f := Flight{bytes: maxFlight - 2*len(packet) - 1}
	for i, want := range []bool{true, true, false} {
		if f.Add(packet, 0, 0) != want {
			t.Errorf("packet %d: there is room for two", i)
		}
	}
	f.Reuse(f.Due(0, make([]Parcel, 0, 1)))
	for i, want := range []bool{true, false} {
		if f.Add(packet, 0, 0) != want {
			t.Errorf("packet %d: one that left makes room for one", i)
		}
	}
}
