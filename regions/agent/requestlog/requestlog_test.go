package requestlog

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

const ms = time.Millisecond

var noon = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)

func filter(t *testing.T, query string) usage.Filter {
	t.Helper()
	values, _ := url.ParseQuery(query)
	f, err := usage.ParseFilter(values)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func served(id string, ttft time.Duration) *meter.Account {
	a := &meter.Account{Streamed: true, Received: ms, Record: usage.Record{
		Time: noon, ID: id, Model: "m", RequestedModel: "alias", Status: 200, Outcome: usage.Served, TTFT: usage.Duration(ttft), Took: usage.Duration(2 * ttft),
	}}
	a.AddAttempt(meter.Attempt{To: "p", Start: ms, FirstOutput: ttft, Took: 2*ttft - ms, Status: 200, End: core.EndServed})
	return a
}

func unserved(id string, outcome usage.Outcome, reason string, status int) *meter.Account {
	return &meter.Account{Record: usage.Record{Time: noon, ID: id, Model: "m", Status: status, Outcome: outcome, Reason: reason}}
}

func TestSlowAndFailedRequestsOutlastAFlood(t *testing.T) {
	var l Log
	l.Add(served("ordinary", ms), "m", true)
	l.Add(served("slow", time.Second), "m", true)
	l.Add(unserved("failed", usage.Failed, "pod-lost", 502), "m", true)
	for i := range keptLatest {
		l.Add(served(fmt.Sprint("served", i), 2*ms), "m", true)
		l.Add(unserved(fmt.Sprint("invalid", i), usage.Failed, "pod-error", 400), "m", true)
	}
	for query, want := range map[string]int{"id=ordinary": 0, "id=slow": 1, "id=failed": 1, "id=served4095": 1, "id=slow&model=alias": 1, "id=slow&key=k": 0, "limit=500": 500} {
		if got := l.Requests(filter(t, query), nil); len(got) != want {
			t.Errorf("%s: got %d requests, want %d", query, len(got), want)
		}
	}
	if got := l.Requests(filter(t, "show=slowest&limit=2"), nil); got[0].ID != "slow" || got[0].Model != "m" || got[0].RequestedModel != "alias" {
		t.Errorf("the slowest is %+v", got[0])
	}
	if got := l.Requests(filter(t, "show=errors&limit=500"), nil); slices.ContainsFunc(got, func(r usage.Request) bool { return r.Outcome == usage.Served }) {
		t.Error("a served request is listed as an error")
	}
}

func TestStepsCoverTheRequest(t *testing.T) {
	resumed := &meter.Account{Received: 5 * ms, Record: usage.Record{Outcome: usage.Served, Took: usage.Duration(900 * ms)}}
	resumed.AddAttempt(meter.Attempt{To: "a", Start: 100 * ms, Took: 10 * ms, Status: 503, End: core.EndPodError})
	resumed.AddAttempt(meter.Attempt{To: "b", Start: 110 * ms, FirstOutput: 40 * ms, Took: 290 * ms, Status: 200, End: core.EndPodLost})
	resumed.AddAttempt(meter.Attempt{To: "us", Spilled: true, Start: 400 * ms, FirstOutput: 100 * ms, Took: 500 * ms, Status: 200, End: core.EndServed})
	timedOut := &meter.Account{Received: ms, Record: usage.Record{Outcome: usage.Refused, Queue: usage.Duration(99 * ms), Took: usage.Duration(100 * ms)}}
	hosted := &meter.Account{Received: ms, Record: usage.Record{Outcome: usage.Served, Took: usage.Duration(9 * ms)}}
	hosted.AddAttempt(meter.Attempt{To: "acme", Spilled: true, Hosted: true, Start: ms, Took: 8 * ms, Status: 200, End: core.EndServed})
	noKey := &meter.Account{Record: usage.Record{Outcome: usage.Refused, Took: usage.Duration(2 * ms)}}
	for account, want := range map[*meter.Account]string{
		resumed: "receive 5ms, queue 95ms, first-output 10ms a pod-error, first-output 40ms b, output 250ms b pod-lost, " +
			"first-output 100ms region=us, output 400ms region=us served",
		timedOut: "receive 1ms, queue 99ms",
		hosted:   "receive 1ms, first-output 8ms provider=acme served",
		noKey:    "receive 2ms",
	} {
		var e entry
		e.set(1, account)
		var got []string
		var at usage.Duration
		for _, s := range e.steps() {
			if s.Region != "" {
				s.Pod += "region=" + s.Region
			}
			if s.Provider != "" {
				s.Pod += "provider=" + s.Provider
			}
			got = append(got, strings.TrimSpace(fmt.Sprintln(s.Kind, time.Duration(s.Took), s.Pod, s.Result)))
			if s.Start != at {
				t.Errorf("%s begins at %v, want %v", s.Kind, s.Start, at)
			}
			at += s.Took
		}
		if text := strings.Join(got, ", "); text != want {
			t.Errorf("got  %s\nwant %s", text, want)
		}
	}
}

func TestEndlessAttemptsAreBounded(t *testing.T) {
	var a meter.Account
	for i := range 100 {
		a.AddAttempt(meter.Attempt{To: fmt.Sprint("p", i), Start: time.Duration(i) * ms, Took: ms})
	}
	var e entry
	e.set(1, &a)
	steps := e.steps()
	if n := len(steps); n > 14 || steps[n-2].Kind != "retries" || steps[n-1].Pod != "p99" {
		t.Errorf("got %+v", steps)
	}
}

func TestActivity(t *testing.T) {
	var l Log
	for i := range 1000 {
		a := served("s", time.Duration(i+1)*ms)
		a.Time = noon.Add(-time.Duration(i%3) * time.Minute)
		l.Add(a, "m", true)
	}
	old, aside, guest := served("old", time.Hour), served("aside", time.Hour), unserved("guest", usage.Failed, "pod-error", 500)
	old.Time, aside.NoSlot, guest.SpilledFrom = noon.Add(-16*time.Minute), true, "us"
	guest.AddAttempt(meter.Attempt{End: core.EndPodLost})
	guest.AddAttempt(meter.Attempt{End: core.EndFailed})
	for _, a := range []*meter.Account{old, aside, guest, unserved("kept", usage.Refused, "queue-full", 429)} {
		l.Add(a, "m", true)
	}
	l.Add(unserved("skipped", usage.Refused, "queue-full", 429), "m", false)

	got := l.Activity(filter(t, ""), "eu", noon)
	if len(got.Models) != 1 || got.Models[0].Requests != 1002 || got.Models[0].Errors != 2 || got.Models[0].TTFT.Count != 1000 {
		t.Fatalf("got %+v", got.Models)
	}
	ttft := got.Models[0].TTFT
	for want, got := range map[time.Duration]usage.Duration{500 * ms: ttft.P50, 900 * ms: ttft.P90, 990 * ms: ttft.P99} {
		if ratio := float64(got) / float64(want); ratio < 0.93 || ratio > 1.07 {
			t.Errorf("got a percentile of %v, want %v", time.Duration(got), want)
		}
	}
	if want := []usage.Cause{
		{Region: "eu", Model: "m", Outcome: usage.Refused, Reason: "queue-full", Status: 429, Count: 2, Last: noon, Example: "kept"},
		{Region: "eu", Model: "m", Outcome: retried, Reason: "pod-lost", Count: 1, Last: noon, Example: "guest"},
	}; !reflect.DeepEqual(got.Causes, want) {
		t.Errorf("got causes %+v", got.Causes)
	}
	if later := l.Activity(filter(t, "minutes=60"), "eu", noon.Add(61*time.Minute)); len(later.Models) > 0 {
		t.Errorf("an hour later: %+v", later.Models)
	}
}

func TestFailedAttemptsAreCountedByCause(t *testing.T) {
	var l Log
	a := unserved("id", usage.Served, "", 200)
	a.AddAttempt(meter.Attempt{End: core.EndPodLost})
	a.AddAttempt(meter.Attempt{End: core.EndPodLost, Status: 200})
	a.AddAttempt(meter.Attempt{To: "acme", Hosted: true, End: core.EndFailed, Status: 401})
	l.Add(a, "m", true)
	want := []usage.Cause{
		{Region: "eu", Model: "m", Outcome: retried, Reason: "pod-lost", Count: 2, Last: noon, Example: "id"},
		{Region: "eu", Model: "m", Outcome: retried, Reason: "provider acme", Status: 401, Count: 1, Last: noon, Example: "id"},
	}
	if got := l.Activity(filter(t, ""), "eu", noon).Causes; !reflect.DeepEqual(got, want) {
		t.Errorf("got causes %+v", got)
	}
}

func TestHistogramIsAccurate(t *testing.T) {
	for d := 128 * time.Microsecond; d < 71*time.Minute; d += d / 50 {
		var h histogram
		h.add(usage.Duration(d))
		for micros := range h.buckets() {
			if ratio := float64(micros) / float64(d.Microseconds()); ratio < 0.93 || ratio > 1.07 {
				t.Fatalf("%v is counted as %d µs", d, micros)
			}
		}
	}
	var h histogram
	h.add(-1)
	if h.add(usage.Duration(1000 * time.Hour)); !slices.Equal(h, histogram{{0, 1}, {(maxExponent-minExponent)*steps - 1, 1}}) {
		t.Error("extreme durations are not in the outer buckets")
	}
}

func TestModelsCausesAndKeysAreBounded(t *testing.T) {
	var l Log
	var keys Keys
	for i := range MaxKeys + 1 {
		l.Add(unserved("id", usage.Failed, fmt.Sprint("reason", i), 500), fmt.Sprint("model", i%2000), true)
		keys.Note(noon, fmt.Sprint("sso:", i), quota.Limits{TokensPerDay: 1}, false)
	}
	got := l.Activity(filter(t, ""), "eu", noon)
	if len(got.Models) != maxRows+1 || len(got.Causes) > len(got.Models)*maxCauses || got.Causes[0].Reason != other {
		t.Errorf("got %d models and %d causes, led by %+v", len(got.Models), len(got.Causes), got.Causes[0])
	}
	keys.Note(noon, "late", quota.Limits{TokensPerDay: 1}, true)
	if today := keys.Today(noon); len(today) != MaxKeys || today["late"].Refused != 1 || len(keys.Today(noon.Add(12*time.Hour))) > 0 {
		t.Errorf("got %d keys, with %+v", len(today), today["late"])
	}
}

func TestAddingAllocatesNothing(t *testing.T) {
	var l Log
	a := served("5f0c2a9be1d04c7788a1c3e6b2d94f10", time.Second)
	for range keptLatest {
		l.Add(a, "m", true)
	}
	if n := testing.AllocsPerRun(100, func() { l.Add(a, "m", true) }); n > 0 {
		t.Errorf("%v allocations per request", n)
	}
}

func TestReadingWhileAdding(t *testing.T) {
	var l Log
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := range 2 * keptLatest {
			l.Add(served(fmt.Sprint(i), time.Duration(i)), "m", true)
		}
	})
	defer writer.Wait()
	for range 5 {
		l.Activity(filter(t, ""), "eu", noon)
		for _, r := range l.Requests(filter(t, ""), nil) {
			if r.ID != fmt.Sprint(int64(r.TTFT)) {
				t.Fatalf("request %s has the TTFT of request %d", r.ID, r.TTFT)
			}
		}
	}
}

func BenchmarkAdd(b *testing.B) {
	var l Log
	a := served("5f0c2a9be1d04c7788a1c3e6b2d94f10", time.Second)
	b.ReportAllocs()
	for b.Loop() {
		l.Add(a, "m", true)
	}
}

func TestLongWaitIsACauseButNoError(t *testing.T) {
	var l Log
	waited, batch := served("waited", 13*time.Second), served("batch", time.Minute)
	waited.Queue = usage.Duration(12 * time.Second)
	batch.Queue = waited.Queue
	batch.LowPriority = true
	for _, a := range []*meter.Account{waited, batch, served("slow", time.Minute)} {
		l.Add(a, "m", true)
	}
	got := l.Activity(filter(t, "model=m"), "eu", noon)
	if len(got.Causes) != 1 || got.Causes[0].Outcome != delayed || got.Causes[0].Count != 1 || got.Causes[0].Example != "waited" || got.Models[0].Errors != 0 {
		t.Errorf("got %+v", got)
	}
}
