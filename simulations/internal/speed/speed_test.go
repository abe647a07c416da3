package speed

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"flag"
	"io"
	"os"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/campaign"
)

var (
	whole   = flag.Bool("whole", false, "measure all sizes, and print them")
	profile = flag.String("profile", "", "write a CPU profile of the largest size to this `file`")
	plot    = flag.String("plot", "", "draw speed and memory against size into this `file`")
)

// TestSpeed measures a small world, or all sizes.
func TestSpeed(t *testing.T) {
	sizes, runs := []Size{{3, 2, 500, 5 * time.Second, 10 * time.Second}}, 2
	if *whole {
		sizes, runs = Sizes(), runtime.GOMAXPROCS(0)
		campaign.Collect(3 << 30)
	}
	var all []Figure
	for i, s := range sizes {
		var begin func()
		if *profile != "" && i == len(sizes)-1 {
			f, err := os.Create(*profile)
			if err != nil {
				t.Fatal(err)
			}
			begin = func() { _ = pprof.StartCPUProfile(f) }
		}
		f, err := Measure(context.Background(), s, runs, begin)
		pprof.StopCPUProfile()
		if err != nil {
			t.Fatal(err)
		}
		if f.Requests == 0 || f.Took <= 0 {
			t.Errorf("%+v: %d requests in %v", s, f.Requests, f.Took)
		}
		all = append(all, f)
	}
	var table bytes.Buffer
	if err := Table(&table, all); err != nil {
		t.Error(err)
	}
	show(t, table.String(), len(all), Panels(all))
}

// TestPlans measures the plan for a small fleet, or for all sizes.
func TestPlans(t *testing.T) {
	fleets, long := []Fleet{{5, 2, true}}, time.Millisecond
	if *whole {
		fleets, long = Fleets(), 5*time.Second
	}
	var all []Planned
	for _, f := range fleets {
		p := MeasurePlan(f, long)
		if p.Made <= 0 {
			t.Errorf("%+v takes no memory", f)
		}
		all = append(all, p)
	}
	var table bytes.Buffer
	if err := PlanTable(&table, all); err != nil {
		t.Error(err)
	}
	show(t, table.String(), len(all), PlanPanels(all))
}

// show prints and plots the measurements if requested.
func show(t *testing.T, table string, rows int, panels []Panel) {
	t.Helper()
	if strings.Count(table, "\n") != rows+2 {
		t.Errorf("not %d rows: %s", rows, table)
	}
	var drawn bytes.Buffer
	if err := Plot(&drawn, panels); err != nil {
		t.Error(err)
	}
	for d := xml.NewDecoder(bytes.NewReader(drawn.Bytes())); ; {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("plot is not valid XML: %v", err)
		}
	}
	if *whole {
		_, _ = os.Stdout.WriteString(table)
	}
	if *plot != "" {
		if err := os.WriteFile(*plot, drawn.Bytes(), 0o644); err != nil {
			t.Error(err)
		}
	}
}
