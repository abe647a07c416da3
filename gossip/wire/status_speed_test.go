package wire

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

var someSpeed = core.Speed{Paces: [...]time.Duration{1, 2, 3, 4}, Chance: 150, Took: 450_000, Usual: 90_000}

func TestHealthAndSpeedRoundTrip(t *testing.T) {
	want := core.ModelStatus{Name: "llama", Failing: 400, Speed: someSpeed, StartSpeed: someSpeed}
	want.StartSpeed.Usual = 0
	m := encodeModel(&want)
	if got := decodeModel(m); got != want || checkModel(m) != nil {
		t.Errorf("got %+v, want %+v; check: %v", got, want, checkModel(m))
	}
	m.Failing = 1001
	if checkModel(m) == nil {
		t.Error("accepted a failing share above the whole")
	}
}

func TestInvalidSpeedIsUnknown(t *testing.T) {
	valid := encodeSpeed(&someSpeed)
	if got := decodeSpeed(append(slices.Clone(valid), 9)); got != someSpeed {
		t.Errorf("with a surplus value, got %v", got)
	}
	for i := range valid {
		huge := slices.Clone(valid)
		huge[i] = math.MaxUint64
		for _, values := range [][]uint64{huge, valid[:i]} {
			if got := decodeSpeed(values); got != (core.Speed{}) {
				t.Errorf("%v gave %v", values, got)
			}
		}
	}
}
