package tenants_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
)

// world is a virtual clock and a seeded source of chance.
type world struct {
	clock.Clock
	*rand.Rand
	steady bool // requests arrive at regular intervals rather than at random
}

func newWorld(seed uint64, steady bool) *world {
	return &world{Rand: rand.New(rand.NewPCG(seed, 0)), steady: steady}
}

// arrivals calls do perSecond times a second on average.
func (w *world) arrivals(perSecond float64, do func()) {
	gap := w.ExpFloat64()
	if w.steady {
		gap = .9 + .2*w.Float64()
	}
	w.After(time.Duration(gap/perSecond*float64(time.Second)), func() {
		do()
		w.arrivals(perSecond, do)
	})
}

// Requests have 100 to 900 input tokens and 50 to 450 output tokens, generated at 50 a second.
const meanTokens = 750

func (w *world) request() (input, output int, took time.Duration) {
	input, output = 100+w.IntN(801), 50+w.IntN(401)
	return input, output, 200*time.Millisecond + time.Duration(output)*20*time.Millisecond
}

// oneWay holds the network delays between three regions on different continents.
var oneWay = [3][3]time.Duration{
	{0, 40 * time.Millisecond, 90 * time.Millisecond},
	{40 * time.Millisecond, 0, 120 * time.Millisecond},
	{90 * time.Millisecond, 120 * time.Millisecond, 0},
}

// fleet returns the ledgers of three regions, which exchange their counts. The network loses the messages for which
// lose returns true.
func (w *world) fleet(t *testing.T, lose func(from, to int) bool) (ledgers [3]*quota.Ledger) {
	var send func(from, to int, m *quota.Message)
	send = func(from, to int, m *quota.Message) {
		payload, err := wire.EncodeUsage(m)
		if err != nil {
			t.Fatal(err)
		}
		if from == to || lose(from, to) {
			return
		}
		w.After(oneWay[from][to], func() {
			m, err := wire.DecodeUsage(payload)
			if err == nil {
				m, err = ledgers[to].Receive(w.Time(), fmt.Sprint(from), m)
			}
			if err != nil {
				t.Fatal(err)
			} else if m != nil {
				send(to, from, m)
			}
		})
	}
	for i := range ledgers {
		l := quota.New(fmt.Sprint(i), 1, w.Time())
		ledgers[i] = l
		w.Every(time.Duration(w.Int64N(int64(quota.Tick))), quota.Tick, func() bool {
			if l.Due(w.Time()) {
				for _, m := range l.Report(w.Time()) {
					for to := range ledgers {
						send(i, to, &m)
					}
				}
			}
			return true
		})
	}
	return ledgers
}

// overload sends one key three times its limit, divided among three regions by shares. The network loses
// 1% of messages, and all of them between regions for which cut returns true. The result is what was
// admitted in each second, as a fraction of the limit for a minute.
func (w *world) overload(t *testing.T, limits quota.Limits, shares [3]float64, minutes int, cut func(at time.Duration, from, to int) bool) []float64 {
	admitted := make([]float64, 60*minutes+1)
	for i, l := range w.fleet(t, func(from, to int) bool { return w.IntN(100) == 0 || cut != nil && cut(w.Now(), from, to) }) {
		perMinute := float64(limits.RequestsPerMinute + limits.TokensPerMinute/meanTokens)
		w.arrivals(3*shares[i]*perMinute/60, func() {
			input, output, took := w.request()
			size := quota.Size{Input: int64(input * (3 + w.IntN(3)) / 4), Choices: 1, Output: 1024} // 3 to 5 bytes per token
			g, _ := l.Admit(w.Time(), "team", limits, size)
			if g == nil {
				return
			}
			if limits.TokensPerMinute > 0 {
				admitted[w.Now()/time.Second] += float64(input+output) / float64(limits.TokensPerMinute)
			} else {
				admitted[w.Now()/time.Second] += 1 / perMinute
			}
			w.After(took, func() {
				g.Use(w.Time(), int64(input+output))
				g.End(w.Time())
			})
		})
	}
	w.Run(time.Duration(minutes) * time.Minute)
	return admitted[:60*minutes]
}

// minutes returns the sum of each run of 60 consecutive seconds.
func minutes(seconds []float64) (sums []float64) {
	for ; len(seconds) >= 60; seconds = seconds[1:] {
		sum := 0.0
		for _, s := range seconds[:60] {
			sum += s
		}
		sums = append(sums, sum)
	}
	return sums
}

var (
	even  = [3]float64{1. / 3, 1. / 3, 1. / 3}
	kinds = map[string]quota.Limits{"requests": {RequestsPerMinute: 600}, "tokens": {TokensPerMinute: 600 * meanTokens}}
)

var seeds = flag.Uint64("seeds", 1, "number of runs of each case, or of 20 in TestTokenBound")

// TestThreeTimesTheLimit checks every 60-second period of a three-minute run, starting with idle agents.
//
// The key uses up its limit in the first 20 s of each minute. A period that starts at that point gets only
// what the client happens to send in the period's last 20 s, which can be less than 95% of the limit if
// arrivals or request sizes are random. In those cases the lower bound is checked for whole minutes.
func TestThreeTimesTheLimit(t *testing.T) {
	for kind, limits := range kinds {
		for spread, shares := range map[string][3]float64{"even": even, "skewed": {.8, .15, .05}} {
			for arrivals, steady := range map[string]bool{"steady": true, "random": false} {
				var all, whole []float64
				for seed := range *seeds {
					sums := minutes(newWorld(seed, steady).overload(t, limits, shares, 3, nil))
					all, whole = append(all, sums...), append(whole, sums[0], sums[60], sums[120])
				}
				t.Logf("%s, %s, %s: admitted %.1f%% to %.1f%% of the limit in whole minutes, %.1f%% to %.1f%% in any 60 s",
					kind, spread, arrivals, 100*slices.Min(whole), 100*slices.Max(whole), 100*slices.Min(all), 100*slices.Max(all))
				if slices.Max(all) > 1.05 || slices.Min(whole) < .95 || steady && kind == "requests" && slices.Min(all) < .95 {
					t.Errorf("%s, %s, %s: not within 5%% of the limit", kind, spread, arrivals)
				}
			}
		}
	}
}

// TestPartition splits the fleet for the second and third minute. Each side may admit the whole limit,
// and the fleet must be back within it a minute after the partition has healed.
func TestPartition(t *testing.T) {
	for kind, limits := range kinds {
		for _, side := range [][3]int{{0, 0, 1}, {0, 1, 2}} {
			sides := side[2] + 1
			all := minutes(newWorld(1, true).overload(t, limits, even, 5, func(at time.Duration, from, to int) bool {
				return at >= time.Minute && at < 3*time.Minute && side[from] != side[to]
			}))
			during, after := slices.Max(all), slices.Max(all[181:])
			t.Logf("%s, %d sides: admitted at most %.1f%% of the limit, and %.1f%% once healed", kind, sides, 100*during, 100*after)
			if during > 1.05*float64(sides) || during < 1.5 || after > 1.05 {
				t.Errorf("%s, %d sides: out of bounds", kind, sides)
			}
		}
	}
}

// flood runs a pool of 32 slots for five minutes. One client sends five times what it can serve, and
// another sends a request every two seconds. It returns the sorted waits of the requests of each that were
// served, and how many of the light client's were refused.
func flood(bound int, lightKey string) (heavy, light []time.Duration, refused int) {
	w, free := newWorld(1, false), 32
	o := admit.DefaultOptions()
	o.Bound, o.MaxWait = bound, 30*time.Second
	lines := admit.NewQueues(o)
	offer := func(key string, waits *[]time.Duration, refused *int) {
		since := w.Time()
		try := func(now time.Time, _ admit.QueueState) admit.TryResult {
			if free == 0 {
				return admit.Wait
			}
			free--
			*waits = append(*waits, now.Sub(since))
			_, _, took := w.request()
			w.After(took, func() { free++; lines.Free(w.Time(), "llama") })
			return admit.Done
		}
		ended := false
		end := func(_ time.Time, err error) {
			if !ended && err != nil {
				*refused++
			}
			ended = true
		}
		if ticket, err := lines.Offer(since, admit.Entry{Request: core.Request{Model: "llama", Key: key}}, since, try, end); ticket == nil {
			end(since, err)
		} else {
			w.After(o.MaxWait, func() { end(w.Time(), lines.Withdraw(w.Time(), ticket, admit.Late)) })
		}
	}
	w.arrivals(30, func() { offer("heavy", &heavy, new(int)) })
	w.Every(10*time.Second, 2*time.Second, func() bool { offer(lightKey, &light, &refused); return true })
	w.Run(5 * time.Minute)
	slices.Sort(heavy)
	slices.Sort(light)
	return heavy, light, refused
}

// TestFairQueue checks that a light client waits for about two slots to become free: one for the flooding
// key's turn and one for its own. That takes 0.33 s on average.
func TestFairQueue(t *testing.T) {
	describe := func(waits []time.Duration) string {
		return fmt.Sprintf("median %.2f s, maximum %.2f s", waits[len(waits)/2].Seconds(), waits[len(waits)-1].Seconds())
	}
	for _, bound := range []int{admit.DefaultOptions().Bound, 64} { // the timeout limits the first; the second is always full
		heavy, light, refused := flood(bound, "light")
		t.Logf("queue of %d: flooding key waits %s; light key waits %s, %d refused", bound, describe(heavy), describe(light), refused)
		if refused > 0 || light[len(light)/2] > 400*time.Millisecond || light[len(light)-1] > 1500*time.Millisecond {
			t.Errorf("queue of %d: the light key waited for more than its turn", bound)
		}
		_, light, refused = flood(bound, "heavy")
		t.Logf("queue of %d: if both use one key, the light client waits %s, %d refused", bound, describe(light), refused)
	}
}
