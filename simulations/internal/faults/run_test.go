package faults

import (
	"encoding/json"
	"flag"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

var (
	binary = flag.String("rhumb", "", "the rhumb `binary` under test; without it only the unit tests run")
	seed   = flag.Uint64("seed", 1, "the seed of the pairs, the requests and the faults' timing")
	filter = flag.String("faults", "", "run the scenarios, at both loads, whose names match this `regexp`")
)

const (
	// exposure is how long new requests meet a fault. It exceeds the time in which a stall is found.
	exposure = 10 * time.Second
	// maxFaultDelay bounds the random delay of each fault.
	maxFaultDelay = 2 * time.Second
	// examplesPerRule is how many violations of a rule are printed for a scenario.
	examplesPerRule = 4
)

func TestFaults(t *testing.T) {
	if *binary == "" {
		t.Skip("run make suite NAME=faults")
	}
	wanted, err := regexp.Compile(*filter)
	if err != nil {
		t.Fatal(err)
	}
	chosen := slices.DeleteFunc(scenarios(*seed, *filter != ""), func(s scenario) bool { return !wanted.MatchString(s.name()) })
	if len(chosen) == 0 {
		t.Fatalf("no scenario of seed %d matches %q", *seed, *filter)
	}
	t.Setenv("NO_PROXY", "*")   // the WAN has no route to a proxy
	t.Setenv("GOMAXPROCS", "1") // or the idle threads of so many daemons take much of the machine
	for _, s := range chosen {
		t.Run(s.name(), func(t *testing.T) {
			t.Parallel()
			f := startFleet(t, s)
			f.report(f.run(s))
		})
	}
}

// run applies a scenario's faults under load. They last until the requests that met them in the first seconds have
// ended or been abandoned, so that a repair never rescues one of those.
func (f *fleet) run(s scenario) *history {
	c := startClients(f, s.load, allowedPause(s.stallsPods())+giveUpMargin)
	c.awaitRunning()
	random := newRandom(*seed, s.name())
	var injecting sync.WaitGroup
	for _, fault := range s.faults {
		delay := randomDuration(random, maxFaultDelay)
		injecting.Go(func() {
			client.Pause(f.Context(), delay)
			f.Logf("%s at %.1f s (%s)", fault.name, f.now().Seconds(), time.Now().Format(time.TimeOnly+".000"))
			exposed := time.After(exposure)
			fault.inject(f, fault.hosts)
			<-exposed
		})
	}
	injecting.Wait()
	c.awaitRunning()
	f.Logf("repair at %.1f s", f.now().Seconds())
	f.repair()
	c.awaitRunning()
	c.finish()
	f.must(f.cluster.PollExit())

	h := &history{
		Faults: len(s.faults), Stalls: s.stallsPods(), Clients: s.load.clients, Requests: c.requests, Bills: f.collectBills(),
		Outages: f.damage.outages, Capacity: f.damage.capacity(), Geographies: map[string]string{}, BoundPrompts: map[string]int64{},
	}
	for _, r := range append([]regionSpec{providerSpec}, regionSpecs...) {
		h.Geographies[r.name], h.BoundPrompts[r.name] = r.geography, f.boundPrompts[r.name].Load()
	}
	return h
}

// collectBills stops the gateways, which completes their usage files, and reads those.
func (f *fleet) collectBills() []usage.Record {
	var stopping sync.WaitGroup
	for _, host := range gateways {
		stopping.Go(func() { f.expectNoError(f.daemons[host].Stop(f.Context())) })
	}
	stopping.Wait()
	var bills []usage.Record
	for _, host := range gateways {
		text, err := os.ReadFile(f.cluster.Path(host + ".jsonl"))
		f.must(err)
		for line := range strings.Lines(string(text)) {
			var bill usage.Record
			f.must(json.Unmarshal([]byte(line), &bill))
			bills = append(bills, bill)
		}
	}
	return bills
}

// report saves and summarizes a history, and fails the test if it breaks a rule or could not have.
func (f *fleet) report(h *history) {
	text, err := json.MarshalIndent(h, "", " ")
	f.must(err)
	f.must(os.WriteFile(f.cluster.Path("history.json"), text, 0o600))

	var served, required int
	var longestPause time.Duration
	for _, r := range h.Requests {
		if r.Error == "" {
			served++
		}
		if h.mustServe(r) {
			required++
			longestPause = max(longestPause, r.Pause)
		}
	}
	f.Logf("%d requests, %d served, %d had to be, with pauses up to %.1f s; packets were up to %v late",
		len(h.Requests), served, required, longestPause.Seconds(), f.wan.State().Clock.Latest.Round(time.Millisecond))
	nothingRequired := h.Faults <= 1 && required == 0
	if served == 0 || nothingRequired || h.BoundPrompts[paris.name]+h.BoundPrompts[frankfurt.name] == 0 {
		f.Error("the run shows nothing: it needs requests that had to be served, and bound prompts at the pods")
	}
	details := map[rule][]string{}
	for _, v := range check(h) {
		details[v.rule] = append(details[v.rule], v.detail)
	}
	for _, broken := range slices.Sorted(maps.Keys(details)) {
		all := details[broken]
		f.Errorf("%d %s, such as:\n%s", len(all), broken, strings.Join(all[:min(len(all), examplesPerRule)], "\n"))
	}
}
