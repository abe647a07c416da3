package balancing

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

var seeds = flag.Int("seeds", 0, "print the full comparison with this many seeds")

// TestTable checks the comparison table on a short run of equal pods. With -seeds, as in
// make balance, it prints the full comparison instead.
func TestTable(t *testing.T) {
	if *seeds > 0 {
		if err := Table(os.Stdout, Scenarios(40*time.Minute), *seeds); err != nil {
			t.Fatal(err)
		}
		return
	}
	s := Scenarios(time.Minute)[2]
	var out strings.Builder
	if err := Table(&out, []Scenario{s}, 1); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2+len(balance.Names()) || lines[0] != s.Name {
		t.Fatalf("want a title, a header and one row per policy, got\n%s", &out)
	}
	for i, line := range lines[2:] {
		var name, percent string
		var p50, p99, p999, slow float64
		var most, requests, waiting int
		if _, err := fmt.Sscan(line, &name, &p50, &p99, &p999, &slow, &percent, &most, &requests, &waiting); err != nil || name != balance.Names()[i] {
			t.Fatalf("row %q: %v, want policy %s", line, err, balance.Names()[i])
		}
		if p50 <= 0 || p50 > 0.5 || p99 < p50 || p999 < p99 {
			t.Errorf("%s: TTFT quantiles %g, %g, %g; want ascending, with a median of at most 0.5 s", name, p50, p99, p999)
		}
		if slow != 0 || most > s.Servers[0].Slots || requests < 500 || waiting != 0 {
			t.Errorf("row %q: want no slow or overfilled pods, at least 500 requests and none waiting", line)
		}
	}
}

func run(t *testing.T, s Scenario, name string, seed uint64, o pool.Options) Result {
	t.Helper()
	r, err := Run(s, name, seed, o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

const standard = "least-connections"

// TestDefaultIsNearTheBest checks that with two slow pods of sixteen, the default policy's tail
// latency is within 1.3 times the best.
func TestDefaultIsNearTheBest(t *testing.T) {
	with, without := Opinions()
	for _, s := range Scenarios(10 * time.Minute)[:2] {
		all, err := Compare(s, 2, with)
		if err != nil {
			t.Fatal(err)
		}
		p99, p999 := all[standard].P99, all[standard].P999
		for name, m := range all {
			if p99 > m.P99*13/10 || p999 > m.P999*13/10 {
				t.Errorf("%s: the default's p99 and p99.9 are %v and %v, those of %s %v and %v", s.Name, p99, p999, name, m.P99, m.P999)
			}
		}
		if share := all[standard].SlowShare; share > 0.003 {
			t.Errorf("%s: %.2f %% of the requests went to slow pods", s.Name, 100*share)
		}
		// Without outlier detection, the slow pods dominate the tail.
		blind := Merge([]Result{run(t, s, "round-robin", 1, without), run(t, s, "round-robin", 2, without)})
		if blind.P999 < p999*3/2 {
			t.Errorf("%s: p99.9 is %v for round-robin without outlier detection, %v by default", s.Name, blind.P999, p999)
		}
	}
}

// TestFirstReadyPodIsNotOverloaded checks that when scaling from zero, the first ready pod never
// gets more requests than it has slots.
func TestFirstReadyPodIsNotOverloaded(t *testing.T) {
	for _, name := range balance.Names() {
		s := FromZero(8 * time.Minute)
		r := run(t, s, name, 1, pool.DefaultOptions())
		for i, most := range r.Most {
			if most > s.Servers[i].Slots {
				t.Errorf("%s: pod %d had %d requests at a time on %d slots", name, i, most, s.Servers[i].Slots)
			}
			if most == 0 {
				t.Errorf("%s: pod %d had no request", name, i)
			}
		}
		if r.Starve > 0 {
			t.Errorf("%s: %d requests wait still", name, r.Starve)
		}
	}
}

// TestBurstAtTwoAgents sends 500 requests to two agents between their load reports. No pod may
// get more than 1.5 times the mean.
func TestBurstAtTwoAgents(t *testing.T) {
	for seed := range uint64(10) {
		r := run(t, Burst(), standard, seed, pool.DefaultOptions())
		sum := 0
		for _, n := range r.Peak {
			sum += n
		}
		if sum < 500 {
			t.Fatalf("only %d requests were in flight after the burst", sum)
		}
		if most := slices.Max(r.Peak); most*2*len(r.Peak) > 3*sum {
			t.Errorf("seed %d: %d on one pod of %v", seed, most, r.Peak)
		}
	}
}

// TestPeersKeepAgentsOffFullPods checks that exchanging load reports sharply reduces how far
// two agents overfill nearly full pods.
func TestPeersKeepAgentsOffFullPods(t *testing.T) {
	s := Scenarios(4 * time.Minute)[4]
	if s.Agents != 2 {
		t.Fatal(s.Name)
	}
	s.Rate *= 1.2 // 96 %
	over := func(deaf bool) int {
		s.Deaf = deaf
		n := 0
		for seed := range uint64(4) {
			for i, most := range run(t, s, standard, seed, pool.DefaultOptions()).Most {
				n += max(0, most-s.Servers[i].Slots)
			}
		}
		return n
	}
	if heard, deaf := over(false), over(true); heard*3 > deaf || deaf == 0 {
		t.Errorf("%d requests over the slots with reports, %d without", heard, deaf)
	}
}

// TestSameSeedSameRun checks that runs are deterministic.
func TestSameSeedSameRun(t *testing.T) {
	for _, name := range balance.Names() {
		s := Scenarios(2 * time.Minute)[0]
		if !reflect.DeepEqual(run(t, s, name, 3, pool.DefaultOptions()), run(t, s, name, 3, pool.DefaultOptions())) {
			t.Errorf("%s: two runs of one seed differ", name)
		}
	}
}
