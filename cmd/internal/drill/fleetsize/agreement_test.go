package fleetsize

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillexport"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/director/whatif"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
	"github.com/rhumb-lb/rhumb/simulations/campaign"
)

var fleets = flag.Int("fleets", 6, "number of generated fleets on which What if is compared with the exported drill")

// TestWhatIfAgreesWithTheExportedDrill records a peak and a quiet time on each fleet, and then follows What if's advice. The
// drill is simulated wherever What if says "survives" or leaves the verdict to it.
func TestWhatIfAgreesWithTheExportedDrill(t *testing.T) {
	before, after := map[drillverdict.Verdict]int{}, map[drillverdict.Verdict]int{}
	simulated := 0
	for seed := range *fleets {
		f := generateFleet(uint64(seed))
		f.run(2*time.Minute, 1, "")
		f.run(90*time.Second, 0.1, "")
		verdict, commands := f.judge(t)
		before[verdict]++
		isTested := false
		for _, command := range commands {
			if words := strings.Fields(command); words[2] == "load" {
				f.run(90*time.Second, 0.1, core.ModelName(words[3]))
				isTested = true
			}
		}
		if isTested {
			verdict, commands = f.judge(t)
		}
		if slices.Contains(commands, adminapi.SimulationCommands()[0]) { // as the load test does by itself
			verdict = f.drill(t).Verdict
			simulated++
		}
		if verdict == drillverdict.Unproven {
			t.Logf("fleet %d remains unproven, and advises %q", seed, commands)
		}
		after[verdict]++
	}
	t.Logf("at first %v, after the advice %v, of which %d by simulation", before, after, simulated)
	if after[drillverdict.Unproven] > (*fleets+19)/20 || after[drillverdict.Survives] == 0 || after[drillverdict.Fails] == 0 {
		t.Errorf("after the advice: %v; want both verdicts, and at most 5%% unproven, rounded up", after)
	}
}

// generatedFleet feeds a director's book with the requests of modelled pods. Its verdicts are about the model "a", whose pods may
// also serve "b".
type generatedFleet struct {
	seed    uint64
	random  *rand.Rand
	now     time.Time
	book    peaks.Book
	regions []core.RegionID
	pools   []*generatedPool
	latest  core.Snapshot
}

// generatedPool is one model's pods in one region, with a queue before them.
type generatedPool struct {
	region         core.RegionID
	model          core.ModelName
	speed          podspeed.Speed
	prompt, answer float64
	sigma          float64
	rate           float64       // at the peak
	free           [][]time.Time // when each slot of each pod is free
	isLearned      bool
	mostRunning    int
	requests       []usage.Request // also those that have not ended yet
}

func generateFleet(seed uint64) *generatedFleet {
	r := rand.New(rand.NewPCG(seed, 0))
	f := &generatedFleet{seed: seed, random: r, now: time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC), regions: []core.RegionID{"x", "y", "z"}[:2+r.IntN(2)]}
	between := func(low, high float64) float64 { return low + (high-low)*r.Float64() }
	fill := between(0.15, 1.4) // of the throughput without the largest region
	shares := map[core.ModelName]float64{"a": 1}
	if r.IntN(4) == 0 {
		shares["a"] = between(0.3, 0.7)
		shares["b"] = 1 - shares["a"]
	}
	var pods []int
	for range f.regions {
		pods = append(pods, 1+r.IntN(3))
	}
	for _, model := range []core.ModelName{"a", "b"}[:len(shares)] {
		token := time.Duration(between(15, 40)) * time.Millisecond
		like := generatedPool{
			model: model, prompt: between(100, 2000), answer: between(40, 150), sigma: between(0, 0.6), isLearned: r.IntN(2) == 0,
			speed: podspeed.Speed{First: 50 * time.Millisecond, Prompt: 100 * time.Microsecond, Token: token, Crowd: time.Duration(between(0, 0.05) * float64(token))},
		}
		slots := 4 << r.IntN(3)
		perPod := podspeed.Throughput(like.speed, like.prompt, like.answer, float64(slots))
		left := 1 - float64(slices.Max(pods))/float64(sum(pods))
		for i, region := range f.regions {
			p := like
			p.region = region
			p.rate = shares[model] * fill * left * perPod * float64(pods[i])
			for range pods[i] {
				p.free = append(p.free, make([]time.Time, slots))
			}
			f.pools = append(f.pools, &p)
		}
	}
	return f
}

// serve queues a request for the emptiest pod.
func (p *generatedPool) serve(r *rand.Rand, arrived time.Time, isLow bool) {
	start := slices.MaxFunc([]time.Time{arrived, p.nextFree()}, time.Time.Compare)
	pod := 0
	for i := range p.free {
		if p.running(i, start) < p.running(pod, start) {
			pod = i
		}
	}
	among := p.running(pod, start) + 1
	p.mostRunning = max(p.mostRunning, among)
	draw := func(mean float64) float64 {
		return math.Ceil(mean * math.Exp(p.sigma*r.NormFloat64()-p.sigma*p.sigma/2))
	}
	prompt, answer := draw(p.prompt), draw(p.answer)
	took := func(tokens float64) usage.Duration {
		return usage.Duration(podspeed.Seconds(p.speed, prompt, tokens, float64(among)) * float64(time.Second))
	}
	queue := usage.Duration(start.Sub(arrived))
	end := start.Add(time.Duration(took(answer)))
	p.free[pod][slices.IndexFunc(p.free[pod], func(free time.Time) bool { return !free.After(start) })] = end
	id := fmt.Sprint(p.region, pod)
	p.requests = append(p.requests, usage.Request{
		Steps:    []usage.Step{{Kind: "first-output", Pod: id, Start: queue, Took: took(1)}, {Kind: "output", Pod: id, Start: queue + took(1), Took: took(answer) - took(1)}},
		Streamed: true, LowPriority: isLow,
		Record: usage.Record{
			Time: end, Key: "users", Model: string(p.model), Region: string(p.region), Pod: id, Outcome: usage.Served,
			Queue: queue, TTFT: queue + took(1), Took: queue + took(answer), Tokens: usage.Tokens{Input: int64(prompt), Output: int64(answer)},
		},
	})
}

func (p *generatedPool) nextFree() time.Time {
	return slices.MinFunc(slices.Concat(p.free...), time.Time.Compare)
}

func (p *generatedPool) running(pod int, at time.Time) (count int) {
	for _, free := range p.free[pod] {
		if free.After(at) {
			count++
		}
	}
	return count
}

// report returns the pool's status, and the records of the last minute.
func (p *generatedPool) report(now time.Time) (core.ModelStatus, []usage.Request) {
	pods := len(p.free)
	s := core.ModelStatus{Name: p.model, PoolID: 1, Pods: core.PodCounts{Ready: uint16(pods)}, Slots: core.Slots(pods * len(p.free[0])), SlotsSource: core.SlotsConfigured}
	if p.isLearned {
		s.SlotsSource = core.SlotsLearned
		s.Proven = core.Slots(pods * p.mostRunning)
		s.Unproven = p.mostRunning < len(p.free[0])
	}
	var records []usage.Request
	for i := range p.requests {
		switch r := &p.requests[i]; {
		case !r.Time.After(now):
			s.Completions++
			if now.Sub(r.Time) < time.Minute {
				records = append(records, *r)
			}
		case r.Time.Add(time.Duration(r.Queue - r.Took)).After(now):
			s.Queued++
		case r.LowPriority:
			s.LowInFlight++
			fallthrough
		default:
			s.InFlight++
		}
	}
	return s, records[max(0, len(records)-requestrecords.MaxListed):]
}

// run sends a share of the peak's load. Requests of low priority fill the pods of the tested model, if there is one.
func (f *generatedFleet) run(length time.Duration, share float64, tested core.ModelName) {
	for range length / peaks.Step {
		until := f.now.Add(peaks.Step)
		statuses := map[core.RegionID][]core.ModelStatus{}
		records := map[core.ModelName][]usage.Request{}
		for _, p := range f.pools {
			for at := f.now; at.Before(until); {
				last := at
				at = at.Add(time.Duration(f.random.ExpFloat64() / (share * p.rate) * float64(time.Second)))
				for p.model == tested && p.nextFree().Before(at) && p.nextFree().Before(until) {
					p.serve(f.random, slices.MaxFunc([]time.Time{last, p.nextFree()}, time.Time.Compare), true)
				}
				if at.Before(until) {
					p.serve(f.random, at, false)
				}
			}
			status, ended := p.report(until)
			statuses[p.region] = append(statuses[p.region], status)
			records[p.model] = append(records[p.model], ended...)
		}
		f.now = until
		var reports []core.Report
		for _, id := range f.regions {
			reports = append(reports, core.Report{Heard: f.now, Status: &core.Status{
				Agent: core.AgentID(id + "/a"), Region: id, Epoch: 1, Models: statuses[id],
				Endpoints: []core.Endpoint{{Scheme: "http", Host: string(id) + ".test", Port: 80, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
			}})
		}
		f.latest = core.NewSnapshot(reports)
		for _, model := range f.book.Sample(f.now, f.latest) {
			f.book.Learn(f.now, model, records[model])
		}
		f.book.NotePeaks(f.now, func(core.ModelName) []peaks.Place { return nil })
	}
}

// judge returns What if's verdict and advice for the worst loss. It fails the test if that survives and the drill does not.
func (f *generatedFleet) judge(t *testing.T) (drillverdict.Verdict, []string) {
	in := &director.Inputs{TTL: director.DefaultTTL, Snapshot: f.latest, Cells: []core.Cell{{ID: core.UnknownCell}}}
	in.Latency = latency.Estimates(in.Cells, latency.Places(in.Snapshot), nil)
	base := preflight.NewBaseline(*in, f.now)
	var worst regionloss.Verdict
	var commands []string
	for _, id := range f.regions {
		without, _ := base.Try(override.Override{Do: override.Drain, Region: id, At: override.Next(f.now, 0), Expires: f.now.Add(time.Hour)})
		if v, advice := whatif.Judge(base.Table, without, in, f.book.Loads(), "a"); v.Outcome > worst.Outcome {
			worst = v
			commands = advice.Commands
		}
	}
	if worst.Outcome == regionloss.Yes {
		if drilled := f.drill(t); drilled.Verdict != drillverdict.Survives {
			t.Errorf("fleet %d survives in What if, but in its drill: %s, %q", f.seed, drilled.Verdict, drilled.Reasons)
		}
	}
	return verdicts[worst.Outcome], commands
}

// drill exports the fleet, and simulates each loss as --size does.
func (f *generatedFleet) drill(t *testing.T) *drillverdict.Answer {
	since := f.now.Add(-peaks.Lookback)
	fleet := &drillexport.Fleet{Overview: adminapi.Overview{Time: f.now}, TTL: director.DefaultTTL, Since: since, Peaks: f.book.Report(since, peaks.Exclusion{})}
	for _, id := range f.regions {
		fleet.Overview.Regions = append(fleet.Overview.Regions, adminapi.Region{ID: string(id), State: "ready", Lat: 50, Lon: 8})
	}
	text, _, err := drillexport.Write(fleet)
	if err != nil {
		t.Fatal(err)
	}
	s := Sizer{Options: campaign.Options{Seeds: 3, Workers: 1}, Tried: func(string) {}}
	answer, err := s.JudgeModel(t.Context(), parse(t, string(text)), "a", f.now)
	if err != nil {
		t.Fatal(err)
	}
	if answer.Verdict == drillverdict.Unproven {
		t.Logf("the drill of fleet %d: %q", f.seed, answer.Reasons)
	}
	return answer
}
