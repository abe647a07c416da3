package fleetsize

import (
	"fmt"
	"math"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/campaign"
)

// A full pod completes two requests a second, and would complete four if it did not slow down.
const (
	pods      = "{name: m, pods: 2, slots: 4, speed: {first: 200ms, token: 80ms, crowd: 33333us}}"
	drillText = `
for: 50s
warm: 5s
world:
  directors: [{name: ns, at: a}]
  regions: [{name: a, at: IE, models: [` + pods + `]}, {name: b, at: GB, models: [` + pods + `]}, {name: c, at: FR, models: [` + pods + `, {name: lone}]}]
clients: {prefixes: 200, places: [{at: a}, {at: b}, {at: c}]}
load: [{model: m, rate: 4, answer: {median: 11, sigma: 0}}]
timeline: [{at: 10s, do: lose-region, region: a}]
want: [{from: 25s, model: m, ttft_p99: <4s}]
recorded: {fleet: "<b>acme</b>", peaks: [{model: m, rate: 2, ttft_p50: 210ms, ttft_p99: 1s, regions: [{name: a, pods: 3, rate: 2}]}]}
`
)

func parse(t testing.TB, text string, replacements ...string) *simulations.Drill {
	d, err := simulations.Parse("d", []byte(strings.NewReplacer(replacements...).Replace(text)))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func size(t testing.TB, d *simulations.Drill, seeds int) *drillverdict.Answer {
	s := Sizer{Options: campaign.Options{Seeds: seeds, Workers: 1}, Tried: func(line string) { t.Log(line) }}
	found, _, err := s.Size(t.Context(), d, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestSize(t *testing.T) {
	for _, c := range []struct {
		changes      []string
		want, reason string
	}{
		{nil, "survives [2 2 1]", ""},
		{[]string{"rate: 4", "rate: 9.6"}, "fails [3 3 3]", "can complete 8.0 requests a second"},
		{[]string{"rate: 4", "rate: 9.6", "ttft_p50", "unproven: [b], ttft_p50"}, "fails [3 3 3]", "the pods of `m` can complete 8.0"},
		{[]string{"rate: 4", "rate: 9.6", "ttft_p50", "unproven: [a, b], ttft_p50"}, "unproven [3 3 3]", "under 4 s, but the pods in `b` may carry more"},
		{[]string{"ttft_p50", "unproven: [b], ttft_p50"}, "survives [2 2 1]", ""},
		{[]string{"ttft_p50", "guesses: [no speed], ttft_p50"}, "unproven [2 2 1]", "`m`: no speed"},
		{[]string{"210ms", "2s"}, "unproven [2 2 1]", "much slower at its peak"},
		{[]string{"<4s", "<100ms"}, "fails [0 0 0]", "even 48 pods are not enough"},
		{[]string{"load: [", "load: [{model: lone, rate: 1}, "}, "fails [0]", "`lone` runs only in `c`"},
	} {
		found := size(t, parse(t, drillText, c.changes...), 1)
		var needed []int
		for _, p := range found.Models[0].Pods {
			needed = append(needed, p.Needed)
		}
		if fmt.Sprint(found.Verdict, " ", needed) != c.want || !strings.Contains(found.String(), c.reason) {
			t.Errorf("%q: want %s and %q, got %s", c.changes, c.want, c.reason, found)
		}
	}
}

// The overload is too slight to break the bound within the drill.
func TestJudgeFindsASlowOverload(t *testing.T) {
	for rate, want := range map[string]drillverdict.Verdict{"rate: 7.1": drillverdict.Survives, "rate: 7.3": drillverdict.Fails} {
		d := parse(t, drillText, "rate: 4", rate, "<4s", "<20s")
		var s Sizer
		runs, err := s.run(t.Context(), d, 1)
		if err != nil || !runs[0].OK() {
			t.Fatal(err, runs)
		}
		found, err := s.Judge(t.Context(), d, runs, time.Time{})
		if err != nil || found.Verdict != want || math.Abs(found.Models[0].Simulated.P50-0.21) > 0.03 {
			t.Fatalf("%s: %v: %s", rate, err, found)
		}
		if page, err := found.HTML(); err != nil || !strings.Contains(string(page), "&lt;b&gt;acme") {
			t.Errorf("%v: %s", err, page)
		}
	}
}

func TestCan(t *testing.T) {
	for want, changes := range map[string][]string{
		"<nil>":                       nil,
		"needs the loss of a region":  {"lose-region", "drain"},
		"needs a bound on the latenc": {"ttft_p99: <4s", "errors: 0"},
		"grows with the pods":         {"rate: 4", "fill: 0.5, shape: trace, trace: t.csv"},
	} {
		if err := Can(parse(t, drillText, changes...)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// BenchmarkSize sizes three regions whose peak is 120% of what two of them complete.
func BenchmarkSize(b *testing.B) {
	const text = `
for: 185s
world: {regions: [{name: us, at: aws/us-east-1, MODELS}, {name: eu, at: aws/eu-west-1, MODELS}, {name: ap, at: aws/ap-northeast-1, MODELS}]}
clients: {places: [{at: US}, {at: DE}, {at: JP}]}
load: [{rate: RATE}]
timeline: [{at: 30s, do: lose-region, region: us}]
want: [{from: 65s, ttft_p99: <2.5s, error_share: <=0.1%}]
`
	campaign.Collect(3 << 30) // as the command does
	for _, total := range []int{30, 300} {
		b.Run(fmt.Sprint(total, "pods"), func(b *testing.B) {
			models := fmt.Sprintf("models: [{name: m, pods: %d, slots: 32, speed: {first: 20ms, prompt: 80us, first_crowd: 0.02, token: 19ms, crowd: 500us}}]", total/3)
			d := parse(b, text, "MODELS", models, "RATE", fmt.Sprint(3.5*float64(total)))
			before := cpuSeconds(b)
			defer func() { b.ReportMetric((cpuSeconds(b)-before)/float64(b.N), "cpu-s/op") }()
			for b.Loop() {
				if found := size(b, d, 3); found.Models[0].Pods[0].Needed <= total/3 {
					b.Fatal(found)
				}
			}
		})
	}
}

func cpuSeconds(b *testing.B) float64 {
	var used syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &used); err != nil {
		b.Fatal(err)
	}
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
}

func TestRunsThatDisagreeProveNothing(t *testing.T) {
	d := parse(t, drillText)
	var s Sizer
	runs, err := s.run(t.Context(), d, 2)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []drillverdict.Verdict{drillverdict.Unproven, drillverdict.Fails} {
		runs[i].Result.Checks[0].Held = false
		if found, err := s.Judge(t.Context(), d, runs, time.Time{}); err != nil || found.Verdict != want {
			t.Errorf("%d of 2 runs miss the bound: %v: %s", i+1, err, found)
		}
	}
}

func TestCloseCallNeedsMoreAfterEveryLoss(t *testing.T) {
	all, err := modelsOf(parse(t, drillText))
	if err != nil {
		t.Fatal(err)
	}
	s := Sizer{Options: campaign.Options{Seeds: 1, Workers: 1}, Tried: func(line string) { t.Log(line) }}
	present := trial{pods: all[0].present, failure: "one seed missed", held: 0.5}
	// With 3, 2 and 2 pods, the loss of the first region would be the same close call.
	if least, err := s.search(t.Context(), all[0], []int{9, 9, 9}, present); err != nil || fmt.Sprint(least.pods) != "[3 3 2]" {
		t.Errorf("got %v, %v", least.pods, err)
	}
}
