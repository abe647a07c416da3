package pool_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

func TestIdlePodTakesARequestAfterAnyGauges(t *testing.T) {
	counts := rapid.SampledFrom([]int{0, 1, 2, 4, 8, 300, -1})
	rapid.Check(t, func(t *rapid.T) {
		o := pool.DefaultOptions()
		o.Infer = true
		p := readyWith(o, rapid.SampledFrom([]string{"a=llama", "a=llama:1", "a=llama:256"}).Draw(t, "pod"))
		batch := rapid.SampledFrom([]int{0, 0, 0, 4}).Draw(t, "batch")
		now := epoch
		report := func(f regions.Facts, after time.Duration) {
			now = now.Add(after)
			f.At = now
			f.Batch = batch
			p.Learn(now, "a", "llama", f)
			p.Tick(now)
		}
		for range 30 {
			f := regions.Facts{
				Active:  counts.Draw(t, "running"),
				Waiting: counts.Draw(t, "waiting"),
				KV:      rapid.SampledFrom([]regions.Permille{0, 1, 400, 950, 1000}).Draw(t, "kv"),
			}
			every := rapid.SampledFrom([]time.Duration{time.Second, 100 * time.Millisecond, 20 * time.Second}).Draw(t, "interval")
			for range rapid.IntRange(1, 25).Draw(t, "reports") {
				report(f, every)
			}
			if rapid.Bool().Draw(t, "stays busy") {
				continue
			}
			report(regions.Facts{}, time.Second)
			lease, refusal := p.Claim(now, regions.Request{Model: "llama"})
			if refusal != pool.Claimed {
				t.Fatalf("got %v from %+v", refusal, p.Pods())
			}
			lease.Done(now, regions.Outcome{End: regions.EndClientGone})
		}
	})
}

// Release 0.6.0 could save that a pod was full with no request.
func TestSavedProofOfNothingSparesTheOthers(t *testing.T) {
	const whole = `{"model":"llama","pod":"b","running":5,"full":true}`
	p := pool.New(pool.DefaultOptions())
	if err := p.RestoreProofs([]byte(`{"version":1,"proofs":[{"model":"llama","pod":"a","running":0,"full":true},` + whole + `]}`)); err != nil {
		t.Fatal(err)
	}
	p.SetPods(epoch, pods("a=llama b=llama"))
	if got := string(p.Proofs()); got != `{"version":1,"proofs":[`+whole+`]}` {
		t.Errorf("got %s", got)
	}
}
