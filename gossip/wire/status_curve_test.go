package wire

import (
	"math"
	"testing"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestHealthAndSpeedRoundTrip(t *testing.T) {
	want := regions.ModelStatus{
		Name: "llama", Failing: 400, UsualTTFT: 90_000, Curve: regions.TTFTCurve{{Bytes: 900, TTFT: 120_000}, {Bytes: 4000, TTFT: 450_000}},
	}
	m := encodeModel(&want)
	if got := decodeModel(m); got != want || checkModel(m) != nil {
		t.Errorf("got %+v, want %+v; check: %v", got, want, checkModel(m))
	}
	m.Failing = 1001
	if checkModel(m) == nil {
		t.Error("accepted a failing share above the whole")
	}
}

func TestDecodeCurveSkipsBadPoints(t *testing.T) {
	got := decodeCurve([]uint32{0, 5, 5, 0, 5, math.MaxUint32, 1, 1, 2, 2, 3, 3, 4, 4, 5})
	if want := (regions.TTFTCurve{{Bytes: 1, TTFT: 1000}, {Bytes: 2, TTFT: 2000}, {Bytes: 3, TTFT: 3000}}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
