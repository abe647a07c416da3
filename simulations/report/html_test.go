package report

import (
	"errors"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
)

// runWithEveryCheck returns a run that has a check for each bound that an expectation can have.
func runWithEveryCheck() Run {
	e := simulations.Expectation{From: 6 * time.Second, Model: "chat", Region: "eu"}
	for _, field := range reflect.ValueOf(&e).Elem().Fields() {
		if bound, ok := reflect.TypeAssert[*simulations.Bound](field.Addr()); ok {
			*bound = simulations.Bound{Op: "<", Value: 2}
		}
	}
	return record(Rhumb, "", 1, e)
}

func TestEveryCheckIsInWords(t *testing.T) {
	r := runWithEveryCheck()
	var b strings.Builder
	if err := errors.Join(HTML(&b, []Run{r}), Text(&b, []Run{r}), Pairs(&b, []Pair{{r.Drill, r.Result, r.Result}})); err != nil {
		t.Fatal(err)
	}
	if found := regexp.MustCompile(`(\ds-\d+s|ttft_p|lose-region).{0,40}`).FindString(b.String()); found != "" {
		t.Errorf("found the expression %q", found)
	}
	if got, want := strings.Count(b.String(), "6 s to 14 s, the "), 3*len(r.Result.Checks); got != want {
		t.Errorf("%d checks are described, want %d", got, want)
	}
}

func TestEveryFaultIsInWords(t *testing.T) {
	for _, kind := range simulations.Faults {
		if text := faultText(&simulations.Fault{Do: kind.Do}); text == "" || strings.Contains(text, "{") {
			t.Errorf("%s is described as %q", kind.Do, text)
		}
	}
	f := &simulations.Fault{Do: simulations.Fail, Region: "eu", Model: "{by}", Pods: 2, Share: 125}
	if got, want := faultText(f), "Errors for 12.5% of the requests to 2 pods for {by} in eu"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestChartsShowObjectivesAndFaults(t *testing.T) {
	p := runWithEveryCheck().plot()
	if want := []span{{6, 10, "Loss of us"}}; !slices.Equal(p.Faults, want) {
		t.Errorf("got faults %v, want %v", p.Faults, want)
	}
	for i, want := range [][]objective{
		{{span{6, 14, "Objective: 99% under 2 s for chat"}, 2}, {span{6, 14, "Objective: half under 2 s for chat"}, 2}},
		{{span{6, 14, "Objective: under 200% for chat"}, 200}},
		{{span{6, 14, "Objective: under 200% for eu"}, 200}},
		{{span{6, 14, "Objective: under 200% for eu"}, 200}},
	} {
		if c := p.Charts[i]; !slices.Equal(c.Objectives, want) || c.Axis == "" {
			t.Errorf("%s: got axis %q and objectives %v, want %v", c.Title, c.Axis, c.Objectives, want)
		}
	}
}

func TestColorsAreTheDashboards(t *testing.T) {
	dashboard, err := os.ReadFile("../../director/internal/dashboard/web/src/style.css")
	if err != nil {
		t.Fatal(err)
	}
	colors := regexp.MustCompile(`--[a-z-]+: #\w+;`).FindAllString(styleText, -1)
	if len(colors) == 0 {
		t.Fatal("the style sheet has no colors")
	}
	for _, color := range colors {
		if !strings.Contains(string(dashboard), color) {
			t.Errorf("the dashboard does not have %s", color)
		}
	}
}
