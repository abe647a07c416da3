package regions

import "testing"

func TestVersus(t *testing.T) {
	linear := TTFTCurve{{1000, 100}, {4000, 400}}
	for _, c := range []struct {
		name        string
		curve       TTFTCurve
		own, theirs Micros
	}{
		{"the same", linear, 250, 250},
		{"between two sizes", TTFTCurve{{2000, 900}}, 900, 200},
		{"larger", TTFTCurve{{16_000, 1600}}, 1600, 1600},
		{"smaller", TTFTCurve{{250, 90}}, 90, 100},
		{"partly too large", TTFTCurve{{8000, 800}, {17_000, 9000}}, 800, 800},
		{"too small", TTFTCurve{{249, 9000}}, 0, 0},
		{"empty", TTFTCurve{}, 0, 0},
	} {
		if own, theirs := c.curve.Versus(&linear); own != c.own || theirs != c.theirs {
			t.Errorf("%s: got %d and %d, want %d and %d", c.name, own, theirs, c.own, c.theirs)
		}
	}
}

func TestAgentsMergeToFailingAndFastest(t *testing.T) {
	fast := ModelStatus{Curve: TTFTCurve{{4000, 400}}}
	slow := ModelStatus{Curve: TTFTCurve{{1000, 300}}, UsualTTFT: 100, Failing: 700}
	for _, got := range []ModelStatus{mergeModel(fast, slow), mergeModel(slow, fast)} {
		if got.Curve != fast.Curve || got.UsualTTFT != 0 || got.Failing != 700 {
			t.Errorf("merged to %+v", got)
		}
	}
	if got := mergeModel(ModelStatus{}, slow); got.Curve != slow.Curve || got.UsualTTFT != 100 {
		t.Errorf("with an idle agent, merged to %+v", got)
	}
}
