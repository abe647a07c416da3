package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestConsecutiveProbeCounts checks consecutive counts, and that late results of earlier probes are ignored.
func TestConsecutiveProbeCounts(t *testing.T) {
	found := Findings{}
	for i, step := range []struct {
		ok               bool
		failed, answered int
		news             bool // the result may change a verdict
	}{
		{false, 1, 0, false}, {false, 2, 0, true}, {false, 3, 0, false},
		{true, 0, 1, true}, {true, 0, 2, true}, {true, 0, 3, false},
		{false, 1, 0, false}, {true, 0, 1, true},
	} {
		began := epoch.Add(time.Duration(i) * time.Second)
		f := found.Of("eu")
		if news := f.Record(began, step.ok); news != step.news {
			t.Errorf("step %d: news is %v", i, news)
		}
		if f.Record(began.Add(-time.Millisecond), !step.ok) {
			t.Errorf("step %d: an earlier probe that ends too late to count is news", i)
		}
		if f.Failed != step.failed || f.Answered != step.answered || f.Ever != (i > 2) {
			t.Errorf("step %d: %+v", i, f)
		}
	}
}

// TestUnsignedProbeNeedsFreshStatus checks that unsigned responses count only while the status is fresh.
func TestUnsignedProbeNeedsFreshStatus(t *testing.T) {
	for reply, counts := range map[Reply][2]bool{Silence: {false, false}, Stranger: {true, false}, Account: {true, true}} {
		if got := [2]bool{reply.Counts(director.StaleAfter - 1), reply.Counts(director.StaleAfter)}; got != counts {
			t.Errorf("%s with a fresh and a stale status: Counts = %v, want %v", reply, got, counts)
		}
	}
}

// TestBlackHoleDetectionTime checks the probe constants against the documented detection time.
func TestBlackHoleDetectionTime(t *testing.T) {
	if ProbeEvery+ProbeEvery+ProbeTimeout > 2200*time.Millisecond {
		t.Error("a dark region is found later than promised")
	}
}

func TestProbeResultsRemovedWithRegion(t *testing.T) {
	found := Findings{}
	for _, id := range []core.RegionID{"us", "eu", "ap"} {
		found.Of(id).Record(epoch, true)
	}
	found.Keep([]core.Region{{ID: "us"}, {ID: "ap"}, {ID: "new"}})
	want := []director.Probe{{Region: "ap", Answered: 1, Ever: true}, {Region: "us", Answered: 1, Ever: true}}
	if got := found.Probes(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
