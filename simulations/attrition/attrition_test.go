package attrition

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/regionstest"
)

var (
	fault    = flag.String("fault", "kill", "pod fault: kill, term or stop")
	frontend = flag.String("frontend", "stream", "client protocol: stream, unary or grpc")
	resumes  = flag.Bool("resume", true, "resume interrupted streams")
	dir      = flag.String("dir", "", "directory in which to keep keys, configuration and logs (default: temporary)")
	whole    = flag.Bool("whole", false, "run 300 streams for a minute instead of 30 for a few seconds")
)

// options builds the options from the flags. The run is small unless -whole is set.
func options(t *testing.T) Options {
	t.Helper()
	o := DefaultOptions()
	if o.Bin, o.Dir = regionstest.Binary(t), *dir; o.Dir == "" {
		o.Dir = t.TempDir()
	}
	o.Fault, o.Frontend, o.Resume = *fault, *frontend, *resumes
	if !*whole {
		o.Pods, o.Slots, o.Streams, o.Tokens, o.InterToken = 4, 24, 30, 40, 50*time.Millisecond
		o.Beside, o.oneFaultPerRequest = 24, true
		o.Every, o.Back, o.For = 2*time.Second, time.Second, 7*time.Second
	}
	return o
}

// runAndLog runs the test and logs the report.
func runAndLog(t *testing.T, o Options) Report {
	t.Helper()
	report, err := Run(t.Context(), o, t.Output())
	if err != nil {
		t.Fatal(err)
	}
	t.Log(report)
	for _, err := range slices.Concat(report.Streams.First, report.Beside.First) {
		t.Log(err)
	}
	if report.Gone == 0 || report.Streams.Ended == 0 || report.Beside.Ended == 0 {
		t.Error("no fault was injected or no request finished")
	}
	if n := report.Beside.Seen(); n > 0 {
		t.Errorf("%d short requests failed", n)
	}
	return report
}

// TestAttrition checks that pod failures are invisible to clients. Without resumption,
// the only allowed failure is a stream_interrupted event.
func TestAttrition(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	o := options(t)
	r := runAndLog(t, o).Streams
	switch {
	case o.Resume && r.Seen() > 0:
		t.Error("pod failures reached clients")
	case !o.Resume && o.Frontend != "unary" && r.Seen() > r.Typed:
		t.Error("requests failed without a stream_interrupted event")
	}
}

// TestWithoutResumes runs a small test with resumption off, regardless of the flags.
func TestWithoutResumes(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	if *whole {
		t.Skip("with -whole, use -resume=false instead")
	}
	for _, protocol := range []string{"stream", "grpc"} {
		t.Run(protocol, func(t *testing.T) {
			o := options(t)
			o.Fault, o.Frontend, o.Resume, o.For = "kill", protocol, false, 3*time.Second
			if r := runAndLog(t, o).Streams; r.Typed == 0 || r.Seen() > r.Typed {
				t.Errorf("%d streams ended with stream_interrupted and %d failed otherwise; want some and none", r.Typed, r.Seen()-r.Typed)
			}
		})
	}
}
