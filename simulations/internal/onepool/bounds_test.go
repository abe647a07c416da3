package onepool

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
)

func TestFleetIsAsFastAsOnePool(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	for _, load := range []string{"documents", "chats"} {
		drill := withOneServer(readDrill(t, load))
		fleet, pool := measure(t, drill), measure(t, withOnePool(drill))
		if fleet.failed > 0 || fleet.meanSeconds() > 1.05*pool.meanSeconds() {
			t.Errorf("%s: %.2f s and %d errors in the fleet, and %.2f s in one pool", load, fleet.meanSeconds(), fleet.failed, pool.meanSeconds())
		}
	}
}

func TestRequestsStayAtHomeUnderEvenDemand(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	for _, load := range []string{"documents", "chats"} {
		if fleet := measure(t, withEvenDemand(readDrill(t, load))); 100*fleet.away > 5*fleet.served {
			t.Errorf("%s: %d of %d requests left their region", load, fleet.away, fleet.served)
		}
	}
}

// waitsOfPlaces returns the mean times to first token of a load of chats, for the clients in each of three places. The second place has
// the given share of them, in hundredths, and the fleet serves about 16 requests a second.
func waitsOfPlaces(t *testing.T, busyShare int, rate float64) (waits [3]time.Duration) {
	t.Helper()
	drill := readDrill(t, "chats")
	drill.For, drill.Warm = 100*time.Second, 60*time.Second
	drill.Load[0].Rate = rate
	drill.Clients.Prefixes = 200
	for i, weight := range []int{100 - busyShare, 2 * busyShare, 100 - busyShare} {
		drill.Clients.Places[i].Weight = int64(weight)
	}
	var counts [3]time.Duration
	watch(t, drill, func(request simulations.Request, entered int, _ time.Duration) {
		if !request.Failed {
			waits[entered] += request.First
			counts[entered]++
		}
	})
	for i := range waits {
		waits[i] /= counts[i]
	}
	return waits
}

func TestBacklogsEvenOutInAnOverload(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	if waits := waitsOfPlaces(t, 60, 20); waits[1] < 5*time.Second || waits[1] > 2*min(waits[0], waits[2]) {
		t.Errorf("the places wait %v, want several seconds in each", waits)
	}
}

func TestNoRequestWaitsTwiceInAnOverload(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	drill := withEvenDemand(readDrill(t, "chats"))
	drill.Seed = 7
	drill.Load[0].Rate = 13.2 // 120% of two regions' capacity
	drill.Timeline = []simulations.Fault{{At: 80 * time.Second, Do: "drain", Region: "eu", For: 90 * time.Second}}
	const period = 5 * time.Second
	waits := map[time.Duration][]time.Duration{} // by the period of arrival
	watch(t, drill, func(request simulations.Request, _ int, _ time.Duration) {
		arrived := request.Arrived.Truncate(period)
		waits[arrived] = append(waits[arrived], request.First)
	})
	// Until the drain ends, requests that arrive together wait about as long, as in one queue.
	for arrived := 120 * time.Second; arrived < 165*time.Second; arrived += period {
		if shortest, longest := slices.Min(waits[arrived]), slices.Max(waits[arrived]); longest-shortest > 10*time.Second {
			t.Errorf("the requests that arrive at %v wait from %v to %v", arrived, shortest, longest)
		}
	}
}

func TestOwnClientsAreProtectedFromAnotherRegionsFlood(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	if waits := waitsOfPlaces(t, 90, 40); waits[1] < 20*time.Second || max(waits[0], waits[2]) > 2*time.Second {
		t.Errorf("the places wait %v, want a long wait only in the second", waits)
	}
}

func TestLongBacklogsEvenOutWhenAllRegionsAreOverloaded(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	drill := readDrill(t, "overload")
	longestWait := func(drill simulations.Drill) (longest time.Duration) {
		watch(t, drill, func(request simulations.Request, _ int, _ time.Duration) { longest = max(longest, request.First) })
		return longest
	}
	for drill.Seed = 1; drill.Seed <= 2; drill.Seed++ {
		if fleet, pool := longestWait(drill), longestWait(withOnePool(drill)); pool < 45*time.Second || fleet > pool+pool/10 {
			t.Errorf("seed %d: the longest wait is %v in the fleet, and %v in one pool", drill.Seed, fleet, pool)
		}
	}
}
