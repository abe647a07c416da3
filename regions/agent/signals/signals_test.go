package signals_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/signals"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world fakes pods by address and records requests and callbacks. Times are
// relative to its start.
type world struct {
	begin time.Time

	mu       sync.Mutex // guards what follows
	pages    map[string]string
	hangs    map[string]bool
	marks    map[string]core.Fingerprint
	slow     time.Duration // duration of a fingerprint fetch
	scrapes  map[string][]time.Duration
	asked    map[string]int // for fingerprints
	running  int
	most     int // readings at a time
	inFlight map[core.PodID]int
	facts    map[string]core.Facts // the newest, by pod and model
	told     int
}

func newWorld() *world {
	return &world{
		begin: time.Now(), pages: map[string]string{}, hangs: map[string]bool{}, marks: map[string]core.Fingerprint{},
		scrapes: map[string][]time.Duration{}, asked: map[string]int{}, inFlight: map[core.PodID]int{}, facts: map[string]core.Facts{},
	}
}

func (w *world) with(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

func (w *world) Metrics(ctx context.Context, at netip.AddrPort) (triton.Metrics, error) {
	var page string
	var hangs bool
	w.with(func() {
		w.scrapes[at.String()] = append(w.scrapes[at.String()], time.Since(w.begin))
		w.running++
		w.most = max(w.most, w.running)
		page, hangs = w.pages[at.String()], w.hangs[at.String()]
	})
	defer w.with(func() { w.running-- })
	if hangs {
		<-ctx.Done()
		return triton.Metrics{}, ctx.Err()
	}
	if page == "" {
		return triton.Metrics{}, errors.New("the answer is empty")
	}
	return triton.DecodeMetrics([]byte(page))
}

func (w *world) Fingerprint(_ context.Context, at netip.AddrPort, model core.ModelName) (core.Fingerprint, error) {
	w.mu.Lock()
	key := at.String() + " " + string(model)
	w.asked[key]++
	mark, slow := w.marks[key], w.slow
	w.mu.Unlock()
	<-time.After(slow)
	if mark == (core.Fingerprint{}) {
		return mark, errors.New("no such model")
	}
	return mark, nil
}

func (*world) Layout(context.Context, netip.AddrPort, core.ModelName) (modelconfig.Layout, error) {
	return modelconfig.Layout{}, nil
}

func (w *world) learn(pod core.PodID, model core.ModelName, f core.Facts) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.facts[string(pod)+" "+string(model)] = f
	w.told++
}

// knows returns the latest facts for llama on a pod, without the timestamp.
func (w *world) knows(pod core.PodID) core.Facts {
	w.mu.Lock()
	defer w.mu.Unlock()
	f := w.facts[string(pod)+" llama"]
	f.At = time.Time{}
	return f
}

func (w *world) scraped(at string) []time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]time.Duration{}, w.scrapes[at]...)
}

// wait lets virtual time pass.
func wait(d time.Duration) { <-time.After(d); synctest.Wait() }

// scraper refreshes each pod as an agent's rounds of checks do: at once, after a change of health, and at intervals.
type scraper struct {
	*signals.Signals
	start func(pod core.PodID, wake <-chan struct{})
	wakes map[core.PodID]chan struct{}
}

func (s *scraper) SetPods(pods []core.Pod) {
	s.Signals.SetPods(pods)
	for _, p := range pods {
		if s.wakes[p.ID] == nil {
			s.wakes[p.ID] = make(chan struct{}, 1)
			s.start(p.ID, s.wakes[p.ID])
		} else {
			wakeup.Notify(s.wakes[p.ID])
		}
	}
}

func (s *scraper) Changed(pod core.PodID, model core.ModelName, to core.PodState) {
	s.Signals.Changed(pod, model, to)
	wakeup.Notify(s.wakes[pod])
}

// run starts signals in the bubble and stops them at the test's end.
func run(t *testing.T, w *world, o signals.Options) *scraper {
	t.Helper()
	o.OnFacts = w.learn
	o.InFlight = func() map[core.PodID]int {
		w.mu.Lock()
		defer w.mu.Unlock()
		out := map[core.PodID]int{}
		for id, n := range w.inFlight {
			out[id] = n
		}
		return out
	}
	s := &scraper{Signals: signals.New(o, w), wakes: map[core.PodID]chan struct{}{}}
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	s.start = func(pod core.PodID, wake <-chan struct{}) {
		loops.Go(func() {
			for t.Context().Err() == nil {
				s.Refresh(t.Context(), pod)
				select {
				case <-t.Context().Done():
				case <-wake:
				case <-time.After(signals.DefaultOptions().Busy * 95 / 100):
				}
			}
		})
	}
	return s
}

// pod is one at 192.0.2.n, with its metrics at port 8002.
func pod(id core.PodID, n byte, models ...core.PodModel) core.Pod {
	at := netip.AddrFrom4([4]byte{192, 0, 2, n})
	if models == nil {
		models = []core.PodModel{{Name: "llama"}, {Name: "mistral", Slots: 4}}
	}
	return core.Pod{ID: id, HTTP: netip.AddrPortFrom(at, 8000), Metrics: netip.AddrPortFrom(at, 8002), Models: models}
}

const (
	oneAt, twoAt, movedAt = "192.0.2.1:8002", "192.0.2.2:8002", "192.0.2.3:8002"
	second                = time.Second
)

// busyPage is a page with the utilisation of two GPUs and some requests that wait.
func busyPage(busy float64, pending int) string {
	return fmt.Sprintf(`nv_gpu_utilization{gpu_uuid="a"} %v
nv_gpu_utilization{gpu_uuid="b"} %v
nv_inference_pending_request_count{model="llama",version="1"} %d
nv_inference_pending_request_count{model="stranger",version="1"} 9
`, busy, busy, pending)
}

// TestPodsMetrics checks the exported metrics through failed scrapes, staleness
// and pod changes.
func TestPodsMetrics(t *testing.T) {
	const busy, pending, failures = "rhumb_pod_gpu_utilization_ratio", "rhumb_pod_pending_requests", "rhumb_pod_scrape_failures_total"
	oneBusy, onePending := busy+`{pod="one"} 0.5`, pending+`{model="llama",pod="one"} 3`
	twoBusy, twoPending := busy+`{pod="two"} 0.25`, pending+`{model="llama",pod="two"} 0`
	failed := func(n int) string { return fmt.Sprintf("%s %d", failures, n) }
	without := pod("without", 9)
	without.Metrics = netip.AddrPort{}
	one, two, moved, strange := pod("one", 1), pod("two", 2), pod("two", 3), pod("\xff", 2)
	mended := two
	mended.Metrics = netip.MustParseAddrPort(movedAt)
	other := moved
	other.Models = moved.Models[1:]
	virtualtime.Test(t, func(t *testing.T) {
		w, registry := newWorld(), prometheus.NewRegistry()
		says := func(at, page string) func(*scraper) {
			return func(*scraper) { w.with(func() { w.pages[at] = page }) }
		}
		set := func(pods ...core.Pod) func(*scraper) {
			return func(s *scraper) { s.SetPods(pods) }
		}
		w.pages = map[string]string{oneAt: busyPage(.5, 3), twoAt: busyPage(.25, 0), movedAt: busyPage(1, 7)}
		s := run(t, w, signals.Options{Registry: registry})
		const mistral = pending + `{model="mistral",pod="one"} 2`
		for _, step := range []struct {
			what  string
			do    func(*scraper)
			after time.Duration
			want  []string
		}{
			{"no pods yet", nil, 0, []string{failed(0)}},
			{"both are read at once", set(one, two, without), 0, []string{oneBusy, twoBusy, onePending, twoPending, failed(0)}},
			{"one can't be read", says(oneAt, "nv_gpu_utilization x\n"), 2 * second, []string{oneBusy, twoBusy, onePending, twoPending, failed(1)}},
			{"nor 14 s after its page", nil, 12 * second, []string{oneBusy, twoBusy, onePending, twoPending, failed(3)}},
			{"then it is stale", nil, 3 * second, []string{twoBusy, twoPending, failed(4)}},
			{"it is back, without a GPU", says(oneAt, `nv_inference_pending_request_count{model="mistral"} 2`+"\n"), 6 * second,
				[]string{twoBusy, twoPending, mistral, failed(4)}},
			{"an empty answer is none", says(oneAt, ""), 2 * second, []string{twoBusy, twoPending, mistral, failed(5)}},
			{"a set with the same pods changes nothing", set(one, two, without), 0, []string{twoBusy, twoPending, mistral, failed(5)}},
			{"one is gone", set(two, without), 0, []string{twoBusy, twoPending, failed(5)}},
			{"two has its metrics elsewhere", set(mended), 2 * second, []string{busy + `{pod="two"} 1`, pending + `{model="llama",pod="two"} 7`, failed(5)}},
			{"two is another server now", set(moved), 0, []string{busy + `{pod="two"} 1`, pending + `{model="llama",pod="two"} 7`, failed(5)}},
			{"which serves other models now", set(other), 0, []string{busy + `{pod="two"} 1`, failed(5)}},
			{"a name that can't be shown", set(strange), 0, []string{failed(5)}},
			{"all are gone", set(), 2 * second, []string{failed(5)}},
		} {
			if step.do != nil {
				step.do(s)
			}
			wait(step.after)
			expect(t, step.what, registry, step.want, busy, pending, failures)
		}
		if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
			t.Error(problems, err)
		}
	})
}

// expect compares the samples of some metrics with lines.
func expect(t *testing.T, what string, registry *prometheus.Registry, want []string, names ...string) {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Error(err)
	}
	got := map[string]bool{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			var labels []string
			for _, l := range m.GetLabel() {
				labels = append(labels, fmt.Sprintf("%s=%q", l.GetName(), l.GetValue()))
			}
			line := f.GetName()
			if labels != nil {
				line += "{" + strings.Join(labels, ",") + "}"
			}
			for _, name := range names {
				if f.GetName() == name {
					got[fmt.Sprint(line, " ", m.GetGauge().GetValue()+m.GetCounter().GetValue())] = true
				}
			}
		}
	}
	for _, line := range want {
		if !got[line] {
			t.Errorf("%s: no %s", what, line)
		}
		delete(got, line)
	}
	for line := range got {
		t.Errorf("%s: there is %s", what, line)
	}
}

// enginePage is of a TensorRT-LLM ensemble, whose engine has another name.
const enginePage = `nv_inference_pending_request_count{model="llama",version="1"} 0
nv_gpu_memory_used_bytes{gpu_uuid="a"} 30
nv_gpu_memory_total_bytes{gpu_uuid="a"} 40
nv_trt_llm_request_metrics{model="tensorrt_llm",request_type="waiting",version="1"} 2
nv_trt_llm_request_metrics{model="tensorrt_llm",request_type="active",version="1"} 66
nv_trt_llm_request_metrics{model="tensorrt_llm",request_type="max",version="1"} 64
nv_trt_llm_kv_cache_block_metrics{kv_cache_block_type="used",model="tensorrt_llm",version="1"} 300
nv_trt_llm_kv_cache_block_metrics{kv_cache_block_type="max",model="tensorrt_llm",version="1"} 1000
`

// TestFacts checks the facts and metrics of a pod with backend metrics.
func TestFacts(t *testing.T) {
	names := []string{
		"rhumb_pod_slots", "rhumb_pod_waiting_requests", "rhumb_pod_active_requests", "rhumb_pod_kv_cache_utilization_ratio", "rhumb_pod_model_info",
		"rhumb_pod_metrics_age_seconds", "rhumb_pod_gpu_memory_used_ratio", "rhumb_pod_load_report_failures_total",
	}
	virtualtime.Test(t, func(t *testing.T) {
		w, registry := newWorld(), prometheus.NewRegistry()
		w.pages[oneAt], w.marks["192.0.2.1:8000 llama"] = enginePage, core.Fingerprint{Version: 1, ConfigHash: 0xabc}
		s := run(t, w, signals.Options{Registry: registry})
		s.SetPods([]core.Pod{pod("one", 1, core.PodModel{Name: "llama", Slots: 128})})
		wait(0)
		// The page's 66 active requests include the 2 that wait.
		want := core.Facts{Slots: 64, Source: core.SlotsReported, Waiting: 2, Active: 64, KV: 300}
		if got := w.knows("one"); got != want {
			t.Errorf("by its page: %+v", got)
		}
		s.Changed("one", "llama", core.PodReady)
		wait(0)
		want.Fingerprint = core.Fingerprint{Version: 1, ConfigHash: 0xabc}
		if got := w.knows("one"); got != want {
			t.Errorf("ready: %+v", got)
		}
		const slots, waiting, active = `rhumb_pod_slots{model="llama",pod="one",source="reported"} 64`, `rhumb_pod_waiting_requests{model="llama",pod="one"} 2`,
			`rhumb_pod_active_requests{model="llama",pod="one"} 64`
		const info = `rhumb_pod_model_info{config="0000000000000abc",model="llama",pod="one",version="1"} 1`
		expect(t, "at first", registry, []string{
			slots, waiting, active, info, `rhumb_pod_kv_cache_utilization_ratio{model="llama",pod="one"} 0.3`,
			`rhumb_pod_gpu_memory_used_ratio{pod="one"} 0.75`, `rhumb_pod_metrics_age_seconds{pod="one"} 0`, `rhumb_pod_load_report_failures_total 0`,
		}, names...)

		w.with(func() { w.pages[oneAt] = "" })
		wait(20 * second)
		s.Heard("one", "llama", "TEXT named_metrics.kv_cache_utilization=0.9", time.Now())
		s.Heard("one", "llama", "nonsense", time.Now())
		s.Heard("one", "stranger", "TEXT kv_cache_utilization=0.9", time.Now())
		s.Heard("stranger", "llama", "TEXT kv_cache_utilization=0.9", time.Now())
		want.Waiting, want.Active, want.KV = -1, -1, 900
		if got := w.knows("one"); got != want {
			t.Errorf("by its answers, with a page of long ago: %+v", got)
		}
		r, known := s.Reading("one", "llama")
		if !known || r.Age < 20*second || r.Age > 21*second || r.Full != 900 || r.Pending != -1 || r.SlotsSource() != "reported" {
			t.Errorf("%+v, %v", r, known)
		}
		expect(t, "stale", registry, []string{
			slots, info, `rhumb_pod_kv_cache_utilization_ratio{model="llama",pod="one"} 0.9`,
			fmt.Sprint(`rhumb_pod_metrics_age_seconds{pod="one"} `, r.Age.Seconds()), `rhumb_pod_load_report_failures_total 1`,
		}, names...)
		wait(16 * second)
		if r, _ := s.Reading("one", "llama"); r.Full != -1 {
			t.Errorf("its answers are of long ago too: %+v", r)
		}

		// A new fingerprint resets the slots.
		w.with(func() { w.marks["192.0.2.1:8000 llama"] = core.Fingerprint{Version: 2, ConfigHash: 0xabc} })
		s.Changed("one", "llama", core.PodGone)
		s.Changed("one", "llama", core.PodWarming)
		wait(0)
		if got := w.knows("one"); got.Fingerprint.Version != 2 || got.Slots != 128 || got.Source != core.SlotsConfigured {
			t.Errorf("after a model reload: %+v", got)
		}
		if _, known := s.Reading("one", "stranger"); known {
			t.Error("a model that is not set is known")
		}
		if _, known := s.Reading("stranger", "llama"); known {
			t.Error("a pod that is not set is known")
		}
	})
}

// TestAmbiguousBackendMetrics checks that ambiguous backend metrics are not attributed to a
// model.
func TestAmbiguousBackendMetrics(t *testing.T) {
	second := `nv_trt_llm_request_metrics{model="other",request_type="max",version="1"} 16` + "\n"
	own := `nv_trt_llm_request_metrics{model="llama",request_type="max",version="1"} 32` + "\n"
	llama := core.PodModel{Name: "llama", Slots: 128}
	virtualtime.Test(t, func(t *testing.T) {
		for i, c := range []struct {
			page   string
			models []core.PodModel
			want   int
		}{
			{enginePage, []core.PodModel{llama}, 64},
			{enginePage, []core.PodModel{llama, {Name: "mistral"}}, 128},
			{enginePage + second, []core.PodModel{llama}, 128},
			{enginePage, []core.PodModel{{Name: "llama", Slots: 8}}, 8}, // configured slots cap reported ones
			{enginePage + second + own, []core.PodModel{llama, {Name: "mistral"}}, 32},
		} {
			w := newWorld()
			w.pages[oneAt] = c.page
			s := run(t, w, signals.Options{})
			s.SetPods([]core.Pod{pod("one", 1, c.models...)})
			wait(0)
			if got := w.knows("one"); got.Slots != c.want {
				t.Errorf("case %d: %+v, want %d slots", i, got, c.want)
			}
		}
	})
}

// TestTritonsQueue checks the queue time metric, and that an empty queue counts
// only for a model seen to use it.
func TestTritonsQueue(t *testing.T) {
	page := func(pending, served, queued int) string {
		return busyPage(0, pending) + fmt.Sprintf("nv_inference_request_success{model=\"llama\"} %d\nnv_inference_queue_duration_us{model=\"llama\"} %d\n", served, queued)
	}
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld()
		s := run(t, w, signals.Options{})
		w.pages[oneAt] = page(0, 10, 5_000_000)
		s.SetPods([]core.Pod{pod("one", 1)})
		wait(0)
		waits := func(what string, waiting int, wait core.Micros) {
			t.Helper()
			r, _ := s.Reading("one", "llama")
			if got := w.knows("one"); got.Waiting != waiting || r.Wait != wait {
				t.Errorf("%s: %+v, waited %d", what, got, r.Wait)
			}
		}
		waits("never seen in the queue", -1, -1)
		w.with(func() { w.pages[oneAt] = page(3, 14, 5_400_000) })
		wait(6 * second)
		waits("three wait", 3, 100_000)
		w.with(func() { w.pages[oneAt] = page(0, 14, 5_400_000) })
		wait(6 * second)
		waits("none does any more", 0, 100_000)
	})
}

// TestScrapeIntervals checks that busy pods are scraped every second, idle and failing
// ones every 5 s, and that a hung pod delays no other.
func TestScrapeIntervals(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld()
		const idlePage = "nv_gpu_utilization 0.5\n"
		w.pages = map[string]string{oneAt: idlePage, twoAt: idlePage, movedAt: enginePage}
		w.inFlight["one"] = 3
		o := signals.DefaultOptions()
		o.Concurrency = 6
		o.Pause = func(id core.PodID) time.Duration { return map[core.PodID]time.Duration{"paused": 3 * second}[id] }
		w.pages["192.0.2.5:8002"], w.inFlight["paused"] = idlePage, 1
		s := run(t, w, o)
		set := []core.Pod{pod("one", 1), pod("two", 2), pod("others", 3, core.PodModel{Name: "llama"}), pod("failing", 4), pod("paused", 5)}
		w.inFlight["failing"] = 1
		for n := range byte(5) {
			w.hangs[fmt.Sprintf("192.0.2.%d:8002", 10+n)] = true
			set = append(set, pod(core.PodID(fmt.Sprint("hung-", n)), 10+n))
		}
		s.SetPods(set)
		wait(100 * second)
		for at, want := range map[string][2]int{oneAt: {100, 112}, movedAt: {100, 112}, twoAt: {18, 26}, "192.0.2.4:8002": {18, 26}, "192.0.2.5:8002": {25, 34}, "192.0.2.10:8002": {12, 26}} {
			if n := len(w.scraped(at)); n < want[0] || n > want[1] {
				t.Errorf("%s: read %d times in 100 s, want %v", at, n, want)
			}
		}
		if w.most > o.Concurrency {
			t.Errorf("%d readings at a time", w.most)
		}
		before := len(w.scraped(oneAt))
		for range 50 {
			s.Changed("one", "llama", core.PodGone)
			s.Changed("one", "llama", core.PodReady)
			wait(10 * time.Millisecond)
		}
		if n := len(w.scraped(oneAt)) - before; n > 1 {
			t.Errorf("changes of state made %d readings in half a second", n)
		}
	})
}

// TestFingerprintFetchSchedule checks that fingerprints are fetched on entering
// rotation and every 30 s while in it.
func TestFingerprintFetchSchedule(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld()
		const llama, mistral = "192.0.2.1:8000 llama", "192.0.2.1:8000 mistral"
		w.pages[oneAt], w.marks[llama] = busyPage(0, 0), core.Fingerprint{Version: 1, ConfigHash: 5}
		s := run(t, w, signals.Options{})
		s.SetPods([]core.Pod{pod("one", 1)})
		wait(100 * second)
		if len(w.asked) != 0 {
			t.Errorf("fingerprint fetches out of rotation: %v", w.asked)
		}
		s.Changed("one", "llama", core.PodReady)
		s.Changed("one", "mistral", core.PodReady) // which has none
		s.Changed("one", "stranger", core.PodReady)
		s.Changed("stranger", "llama", core.PodReady)
		wait(0)
		if w.asked[llama] != 1 || w.asked[mistral] != 1 || len(w.asked) != 2 || w.knows("one").Fingerprint.ConfigHash != 5 {
			t.Errorf("fetches %v, facts %+v", w.asked, w.knows("one"))
		}
		s.Changed("one", "llama", core.PodWarming) // it has been serving all along
		wait(95 * second)
		if w.asked[llama] != 4 || w.asked[mistral] < 5 || w.asked[mistral] > 8 { // first sooner, since it fails
			t.Errorf("fingerprint fetches: %v", w.asked)
		}
		s.Changed("one", "llama", core.PodDraining)
		wait(100 * second)
		if w.asked[llama] != 4 {
			t.Errorf("fingerprint fetches while draining: %v", w.asked)
		}
	})
}

// TestFailedFingerprintFetchIsRetried checks that a failed fetch is
// retried soon, since stream resumption depends on it.
func TestFailedFingerprintFetchIsRetried(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld()
		w.pages[oneAt] = busyPage(0, 0)
		s := run(t, w, signals.Options{})
		s.SetPods([]core.Pod{pod("one", 1)})
		s.Changed("one", "llama", core.PodReady)
		wait(second / 2)
		mark := core.Fingerprint{Version: 1, ConfigHash: 5}
		w.with(func() { w.marks["192.0.2.1:8000 llama"] = mark })
		wait(6 * second) // idle pods are scraped every 5 s
		if got := w.knows("one").Fingerprint; got != mark {
			t.Errorf("fingerprint after 6 s: %v", got)
		}
	})
}

// TestLeavingRotationDropsFingerprint checks that leaving rotation discards the
// fingerprint and any fetch in progress.
func TestLeavingRotationDropsFingerprint(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld()
		const llama = "192.0.2.1:8000 llama"
		old, anew := core.Fingerprint{Version: 1, ConfigHash: 5}, core.Fingerprint{Version: 1, ConfigHash: 6}
		w.pages[oneAt], w.marks[llama] = busyPage(0, 0), old
		s := run(t, w, signals.Options{})
		s.SetPods([]core.Pod{pod("one", 1)})
		s.Changed("one", "llama", core.PodReady)
		wait(second)
		s.Changed("one", "llama", core.PodGone)
		if got := w.knows("one").Fingerprint; got != (core.Fingerprint{}) {
			t.Errorf("fingerprint while down: %v", got)
		}
		wait(second)
		s.Changed("one", "llama", core.PodWarming)
		if got := w.knows("one").Fingerprint; got != (core.Fingerprint{}) {
			t.Errorf("fingerprint after recovery, before a fetch: %v", got)
		}
		wait(0)
		if got := w.knows("one").Fingerprint; got != old {
			t.Errorf("fingerprint of the unchanged model: %v", got)
		}
		// The pod goes down and recovers during the fetch.
		w.with(func() { w.slow = second })
		asked := func() (n int) { w.with(func() { n = w.asked[llama] }); return n }
		for before := asked(); asked() == before; wait(second / 10) {
		}
		s.Changed("one", "llama", core.PodGone)
		w.with(func() { w.slow, w.marks[llama] = 0, anew })
		s.Changed("one", "llama", core.PodReady)
		wait(second / 4)
		if got := w.knows("one").Fingerprint; got != (core.Fingerprint{}) {
			t.Errorf("fingerprint after recovery: %v", got)
		}
		wait(10 * second)
		if got := w.knows("one").Fingerprint; got != anew {
			t.Errorf("fingerprint of the changed model: %v", got)
		}
	})
}

// TestLoadReportsAreCoalesced checks that a burst of load reports causes one
// callback and that the latest is stored.
func TestLoadReportsAreCoalesced(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld()
		s := run(t, w, signals.Options{})
		p := pod("one", 1)
		p.Metrics = netip.AddrPort{}
		s.SetPods([]core.Pod{p})
		for i := range 1000 {
			s.Heard("one", "llama", fmt.Sprintf("TEXT kv_cache_utilization=0.%03d", i), time.Now())
			wait(time.Millisecond)
		}
		if w.told < 9 || w.told > 11 {
			t.Errorf("%d callbacks in a second", w.told)
		}
		if r, _ := s.Reading("one", "llama"); r.Full < 998 || r.Age != -1 {
			t.Errorf("%+v", r)
		}
		s.SetPods(nil)
		s.Heard("one", "llama", "TEXT kv_cache_utilization=0.1", time.Now())
		if w.told > 11 {
			t.Error("callback for a removed pod")
		}
	})
}

// TestSlotsSource checks which slot count a pod's reading and facts have.
func TestSlotsSource(t *testing.T) {
	const assumed, said, reported = "assumed", "said", "reported"
	for _, c := range []struct {
		pod    core.PodID
		slots  int
		source string
		facts  int
	}{
		{assumed, 8, "assumed", 0},
		{said, 8, "configured", 8},
		{reported, 64, "reported", 64},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			w := newWorld()
			w.pages = map[string]string{oneAt: busyPage(0, 0), twoAt: busyPage(0, 0), movedAt: enginePage}
			s := run(t, w, signals.Options{})
			s.SetPods([]core.Pod{
				pod(assumed, 1, core.PodModel{Name: "llama"}), pod(said, 2, core.PodModel{Name: "llama", Slots: 8}),
				pod(reported, 3, core.PodModel{Name: "llama", Slots: 128}),
			})
			wait(0)
			r, _ := s.Reading(c.pod, "llama")
			if got := w.knows(c.pod); got.Slots != c.facts || r.Slots != c.slots || r.SlotsSource() != c.source || r.Learned != 0 {
				t.Errorf("%s: got %+v, %+v", c.pod, got, r)
			}
			s.SetPods([]core.Pod{pod("other", 4)})
			if _, known := s.Reading(c.pod, "llama"); known {
				t.Errorf("%s is known when it is gone", c.pod)
			}
		})
	}
}

// TestScrapeOfOldAddressIsDiscarded checks that a scrape of a pod's previous
// address is discarded.
func TestScrapeOfOldAddressIsDiscarded(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w, registry := newWorld(), prometheus.NewRegistry()
		w.hangs[oneAt], w.pages[movedAt] = true, busyPage(1, 7)
		s := run(t, w, signals.Options{Registry: registry})
		s.SetPods([]core.Pod{pod("one", 1), pod("two", 1)})
		wait(second)
		moved := pod("one", 1)
		moved.Metrics = netip.MustParseAddrPort(movedAt)
		s.SetPods([]core.Pod{moved})
		wait(4 * second)
		expect(t, "moved", registry, []string{"rhumb_pod_scrape_failures_total 0", `rhumb_pod_pending_requests{model="llama",pod="one"} 7`},
			"rhumb_pod_scrape_failures_total", "rhumb_pod_pending_requests")
	})
}

// TestCanceledScrapesAreNotFailures checks that scrapes interrupted by shutdown are
// not counted as failures.
func TestCanceledScrapesAreNotFailures(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w, registry := newWorld(), prometheus.NewRegistry()
		w.hangs[oneAt] = true
		s := signals.New(signals.Options{Registry: registry}, w)
		s.SetPods([]core.Pod{pod("one", 1)})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(second, cancel)
		s.Refresh(ctx, "one")
		if w.running != 0 || len(w.scrapes) != 1 {
			t.Errorf("%d readings are left of %d", w.running, len(w.scrapes))
		}
		expect(t, "ended", registry, []string{"rhumb_pod_scrape_failures_total 0"}, "rhumb_pod_scrape_failures_total")
	})
}

func TestCanceledFingerprintFetchStaysDue(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w, p, mark := newWorld(), pod("a", 1, core.PodModel{Name: "llama"}), core.Fingerprint{Version: 1}
		w.slow, w.marks[p.Addr().String()+" llama"] = time.Second, mark
		o := signals.DefaultOptions()
		o.OnFacts = w.learn
		s := signals.New(o, w)
		s.SetPods([]core.Pod{p})
		s.Changed("a", "llama", core.PodReady)
		ctx, cancel := context.WithTimeout(t.Context(), w.slow/2)
		defer cancel()
		go s.Refresh(ctx, "a")
		synctest.Wait() // the next refresh begins before this one has ended
		s.Refresh(t.Context(), "a")
		if got := w.knows("a").Fingerprint; got != mark {
			t.Errorf("got the fingerprint %v, want %v", got, mark)
		}
	})
}
