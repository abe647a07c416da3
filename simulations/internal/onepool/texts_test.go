package onepool

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
)

// withTexts returns the mixed drill with questions on that many texts. Their sizes have a median of 20,000 tokens, and their
// popularity falls with the square root of their rank.
func withTexts(t *testing.T, count int, seed uint64) simulations.Drill {
	t.Helper()
	const blockTokens, questions = 512, 4000
	r := rand.New(rand.NewPCG(seed, uint64(count)))
	blocks, popularity, total := make([]int, count), make([]float64, count), 0.0
	for i := range count {
		blocks[i] = min(120, int(40*math.Exp(0.4*r.NormFloat64())))
		total += 1 / math.Sqrt(float64(i+1))
		popularity[i] = total
	}
	var trace strings.Builder
	var at float64
	for question := range questions {
		at += 1000 * r.ExpFloat64()
		text := sort.SearchFloat64s(popularity, total*r.Float64())
		var ids []string
		for block := range blocks[text] {
			ids = append(ids, fmt.Sprint(1000*text+block))
		}
		for block := range 1 + r.IntN(6) {
			ids = append(ids, fmt.Sprint(1000*(count+question)+block))
		}
		fmt.Fprintf(&trace, `{"t_ms": %d, "in_tok": %d, "out_tok": %d, "hash_ids": [%s]}`+"\n",
			int(at), len(ids)*blockTokens, 1+int(220*math.Exp(0.75*r.NormFloat64())), strings.Join(ids, ","))
	}
	drill := readDrill(t, "mixed")
	drill.Seed = seed
	drill.Load[0].Trace = filepath.Join(t.TempDir(), "questions.jsonl")
	if err := os.WriteFile(drill.Load[0].Trace, []byte(trace.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return drill
}

// served describes the requests of a run.
type served struct {
	tally
	firstTokens []time.Duration
}

func (s *served) run(t *testing.T, drill simulations.Drill) {
	t.Helper()
	watch(t, drill, func(request simulations.Request, _ int, now time.Duration) {
		s.record(request, now)
		s.firstTokens = append(s.firstTokens, request.First)
	})
	slices.Sort(s.firstTokens)
}

func (s *served) String() string {
	return fmt.Sprintf("%.2f s, %.1f s", s.meanSeconds(), s.firstTokens[len(s.firstTokens)*99/100].Seconds())
}

func TestSharedTextsLeaveOnlyWhileTheCachesAreShortOfRoom(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	if few := measure(t, withTexts(t, 10, 1)); 100*few.away > 5*few.served {
		t.Errorf("10 texts: %d of %d requests left their region", few.away, few.served)
	}
	var fleet, pool tally
	for seed := range uint64(3) { // one seed's ratio varies by 0.05
		drill := withTexts(t, 40, 1+seed)
		fleet.add(measure(t, drill))
		pool.add(measure(t, withOnePool(drill)))
	}
	if fleet.failed > 0 || fleet.meanSeconds() > 1.08*pool.meanSeconds() {
		t.Errorf("40 texts: %.2f s and %d errors in the fleet, and %.2f s in one pool", fleet.meanSeconds(), fleet.failed, pool.meanSeconds())
	}
}

func TestFleetAgainstOnePoolWithSharedTexts(t *testing.T) {
	if *seeds == 0 || *onlyLoad != "" && *onlyLoad != "mixed" {
		t.Skip("run make drill-regions")
	}
	fmt.Fprintln(t.Output(), "| Shared texts | Fleet: mean, p99 first token | One pool | Ratio of means | Away | Errors |")
	fmt.Fprintln(t.Output(), "|---|---|---|---|---|---|")
	for _, count := range []int{10, 40, 100, 1000, 10_000} {
		var fleet, pool served
		for offset := range *seeds {
			drill := withTexts(t, count, *firstSeed+offset)
			fleet.run(t, drill)
			pool.run(t, withOnePool(drill))
		}
		fmt.Fprintf(t.Output(), "| %d | %v | %v | %.2f | %d%% | %d, %d |\n", count, &fleet, &pool, fleet.meanSeconds()/pool.meanSeconds(),
			100*fleet.away/fleet.served, fleet.failed, pool.failed)
	}
}
