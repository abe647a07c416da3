package admit_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const llama = core.ModelName("llama")

// desk is an Admission with a fixed number of slots, for use under synctest.
type desk struct {
	t  *testing.T
	a  *admit.Admission
	in sync.WaitGroup

	mu    sync.Mutex
	free  int
	order []string           // names in admission order
	lines []admit.QueueState // queue state that each request saw
	errs  map[string]error
}

func newDesk(t *testing.T, free int, tune func(*admit.Options)) *desk {
	o := admit.DefaultOptions()
	if tune != nil {
		tune(&o)
	}
	return &desk{t: t, a: admit.New(o), free: free, errs: map[string]error{}}
}

// try claims a slot if one is free.
func (d *desk) try(name string) admit.Try {
	return func(_ time.Time, line admit.QueueState) admit.TryResult {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.free == 0 {
			return admit.Wait
		}
		d.free--
		d.order, d.lines = append(d.order, name), append(d.lines, line)
		return admit.Done
	}
}

// come submits a request and waits until it is admitted or queued.
func (d *desk) come(name string, req admit.Entry) {
	d.enter(d.t.Context(), name, req, d.try(name))
}

func (d *desk) enter(ctx context.Context, name string, req admit.Entry, try admit.Try) {
	req.Model = llama
	since := time.Now()
	d.in.Go(func() {
		err := d.a.Enter(ctx, req, since, try)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.errs[name] = err
	})
	synctest.Wait()
}

// release frees slots.
func (d *desk) release(n int) {
	d.mu.Lock()
	d.free += n
	d.mu.Unlock()
	d.a.Free(llama)
	synctest.Wait()
}

func (d *desk) wantOrder(want ...string) {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Equal(d.order, want) {
		d.t.Errorf("places went to %v, want %v", d.order, want)
	}
}

// refusal is the error that a request ended with.
func (d *desk) refusal(name string) *admit.RefusedError {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	var refused *admit.RefusedError
	if !errors.As(d.errs[name], &refused) {
		d.t.Fatalf("%s ended with %v, want a refusal", name, d.errs[name])
	}
	return refused
}

// pass advances virtual time.
func pass(d time.Duration) { <-time.After(d) }

func TestFirstComeFirstServedByClass(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 1, nil)
		d.come("a", admit.Entry{})
		d.come("b", admit.Entry{})
		pass(time.Millisecond)
		d.come("low", admit.Entry{Request: core.Request{Class: core.ClassLow}})
		pass(time.Millisecond)
		d.come("c", admit.Entry{})
		pass(time.Millisecond)
		d.come("high", admit.Entry{Request: core.Request{Class: core.ClassHigh}})
		d.wantOrder("a")
		if got := d.a.Waiting()[llama]; got != 4 {
			t.Errorf("%d wait, want 4", got)
		}
		d.release(3)
		d.wantOrder("a", "high", "b", "c")
		d.release(1)
		d.wantOrder("a", "high", "b", "c", "low")
		d.in.Wait()
	})
}

// TestNewRequestDoesNotSkipQueue checks that a new request does not take a free slot from queued ones.
func TestNewRequestDoesNotSkipQueue(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, nil)
		d.come("a", admit.Entry{})
		d.mu.Lock()
		d.free = 1 // without calling Free
		d.mu.Unlock()
		d.come("b", admit.Entry{})
		d.wantOrder()
		pass(admit.DefaultOptions().Poll) // polling finds the slot
		synctest.Wait()
		d.wantOrder("a")
		d.release(1)
		d.in.Wait()
	})
}

// TestRetryKeepsQueuePosition checks that a retried request is ordered by its original
// arrival.
func TestRetryKeepsQueuePosition(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, nil)
		came := time.Now()
		pass(time.Second)
		d.come("young", admit.Entry{})
		d.in.Go(func() {
			if err := d.a.Enter(t.Context(), admit.Entry{Request: core.Request{Model: llama}}, came, d.try("old")); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		d.release(2)
		d.wantOrder("old", "young")
		d.in.Wait()
	})
}

func TestIneligibleWaiterIsSkipped(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, nil)
		picky := true
		d.enter(t.Context(), "picky", admit.Entry{Request: core.Request{Frontend: core.GRPC}}, func(now time.Time, line admit.QueueState) admit.TryResult {
			if d.mu.Lock(); picky {
				d.mu.Unlock()
				return admit.Pass
			}
			d.mu.Unlock()
			return d.try("picky")(now, line)
		})
		d.come("b", admit.Entry{})
		d.come("c", admit.Entry{})
		d.release(1)
		d.wantOrder("b")
		d.mu.Lock()
		picky = false
		d.mu.Unlock()
		d.release(2)
		d.wantOrder("b", "picky", "c")
		d.in.Wait()
	})
}

// TestNoHeadOfLineBlocking checks that requests that fit no free slot do not block later ones.
func TestNoHeadOfLineBlocking(t *testing.T) {
	for name, request := range map[string]admit.Entry{
		"calls":   {Request: core.Request{Frontend: core.GRPC}},
		"resumes": admit.NewEntry(&core.Query{Fingerprint: core.Fingerprint{Version: 7}}),
		"retries": admit.NewEntry(&core.Query{Tried: []core.PodID{"a"}}),
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				d := newDesk(t, 0, nil)
				ctx, leave := context.WithCancel(t.Context())
				tries := 0
				for i := range 100 {
					d.enter(ctx, fmt.Sprint("stuck ", i), request, func(time.Time, admit.QueueState) admit.TryResult {
						tries++
						return admit.Pass
					})
				}
				d.come("b", admit.Entry{})
				tries = 0
				d.release(1)
				d.wantOrder("b")
				if tries > 2*16 {
					t.Errorf("%d tries for a release", tries)
				}
				d.release(1)
				d.come("c", admit.Entry{}) // there is room
				d.wantOrder("b", "c")
				leave()
				d.in.Wait()
			})
		})
	}
}

func TestQueueWaitTimeouts(t *testing.T) {
	for name, tt := range map[string]struct {
		asked, own, want time.Duration // own is the model's timeout
	}{
		"by default":                 {0, 0, 30 * time.Second},
		"as requested":               {2 * time.Second, 0, 2 * time.Second},
		"more than is allowed":       {time.Hour, 0, 10 * time.Minute},
		"as its model has it":        {0, time.Second, time.Second},
		"as requested, all the same": {2 * time.Second, time.Second, 2 * time.Second},
		"for long":                   {0, time.Hour, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				d := newDesk(t, 0, func(o *admit.Options) {
					if tt.own > 0 {
						o.Waits = map[core.ModelName]time.Duration{llama: tt.own}
					}
				})
				begun := time.Now()
				d.come("a", admit.Entry{Request: core.Request{MaxWait: tt.asked}})
				d.in.Wait()
				if got := time.Since(begun); got != tt.want {
					t.Errorf("waited for %v, want %v", got, tt.want)
				}
				if why := d.refusal("a").Reason; why != admit.Late {
					t.Errorf("refused for %v, want %v", why, admit.Late)
				}
				d.release(1)
				d.wantOrder() // it is not tried any more
			})
		})
	}
}

func TestCanceledRequestLeavesQueue(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, nil)
		ctx, leave := context.WithCancel(t.Context())
		d.enter(ctx, "a", admit.Entry{}, d.try("a"))
		d.come("b", admit.Entry{})
		leave()
		synctest.Wait()
		if err := d.errs["a"]; !errors.Is(err, context.Canceled) {
			t.Errorf("a ended with %v", err)
		}
		d.release(1)
		d.wantOrder("b")
		d.in.Wait()
	})
}

func TestQueueLengthIsBounded(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, func(o *admit.Options) { o.Bound = 3 })
		for _, name := range []string{"a", "b", "c"} {
			pass(time.Millisecond)
			d.come(name, admit.Entry{})
		}
		d.come("d", admit.Entry{})
		if why := d.refusal("d").Reason; why != admit.Full {
			t.Errorf("d was refused for %v, want %v", why, admit.Full)
		}
		d.come("low", admit.Entry{Request: core.Request{Class: core.ClassLow}})
		if why := d.refusal("low").Reason; why != admit.Full {
			t.Errorf("low was refused for %v, want %v", why, admit.Full)
		}
		d.come("high", admit.Entry{Request: core.Request{Class: core.ClassHigh}})
		if why := d.refusal("c").Reason; why != admit.Crowded {
			t.Errorf("c was refused for %v, want %v", why, admit.Crowded)
		}
		d.release(3)
		d.wantOrder("high", "a", "b")
		d.in.Wait()
	})
}

// TestRetryAfterIsByTheDrainRate checks that Retry-After is the time needed to drain the queue.
func TestRetryAfterIsByTheDrainRate(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, func(o *admit.Options) { o.Bound = 20 })
		for i := range 20 {
			d.come(fmt.Sprint(i), admit.Entry{Request: core.Request{MaxWait: time.Minute}})
		}
		for range 10 {
			pass(500 * time.Millisecond)
			d.release(1)
		}
		for i := range 10 {
			d.come(fmt.Sprint(20+i), admit.Entry{Request: core.Request{MaxWait: time.Minute}})
		}
		d.come("one too many", admit.Entry{Request: core.Request{MaxWait: time.Minute}})
		// Twenty requests at two per second, plus up to 20% of jitter.
		if got := d.refusal("one too many").RetryAfter; got < 10*time.Second || got > 12*time.Second {
			t.Errorf("RetryAfter = %v, want 10 to 12 s", got)
		}
		d.come("in a hurry", admit.Entry{Request: core.Request{Class: core.ClassHigh, MaxWait: time.Millisecond}})
		d.mu.Lock()
		if d.errs["in a hurry"] != nil {
			t.Errorf("high-priority request at the head of the queue failed: %v", d.errs["in a hurry"])
		}
		d.mu.Unlock()
		d.release(30)
		d.come("late", admit.Entry{})
		d.in.Wait()
	})
}

// TestLongWaitIsRejectedEarly checks early rejection when the expected wait exceeds
// the timeout.
func TestLongWaitIsRejectedEarly(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, nil)
		for i := range 20 {
			d.come(fmt.Sprint(i), admit.Entry{})
		}
		for range 4 {
			pass(time.Second)
			d.release(1)
		}
		begun := time.Now()
		d.come("patient", admit.Entry{Request: core.Request{MaxWait: 20 * time.Second}})
		d.come("impatient", admit.Entry{Request: core.Request{MaxWait: 10 * time.Second}})
		if why := d.refusal("impatient").Reason; why != admit.Late || time.Since(begun) != 0 {
			t.Errorf("refused for %v after %v, want %v at once", why, time.Since(begun), admit.Late)
		}
		d.release(17)
		d.in.Wait()
		if d.errs["patient"] != nil {
			t.Error(d.errs["patient"])
		}
	})
}

// TestStaleDrainRateIsIgnored checks that an old drain rate does not reject a burst after an idle
// period.
func TestStaleDrainRateIsIgnored(t *testing.T) {
	for _, c := range []struct {
		calm    time.Duration
		refused int
	}{{20 * time.Second, 24}, {31 * time.Second, 0}} {
		virtualtime.Test(t, func(t *testing.T) {
			d := newDesk(t, 0, nil)
			for i := range 5 {
				d.come(fmt.Sprint("old", i), admit.Entry{})
			}
			for range 5 { // one each 2.4 s, so that the 13th waits for 30 s
				pass(2400 * time.Millisecond)
				d.release(1)
			}
			d.in.Wait()
			pass(c.calm)
			for i := range 40 {
				d.come(fmt.Sprint("new", i), admit.Entry{})
			}
			for range 40 { // 4 s in all
				pass(100 * time.Millisecond)
				d.release(1)
			}
			d.in.Wait()
			refused := 0
			for i := range 40 {
				if d.errs[fmt.Sprint("new", i)] != nil {
					refused++
				}
			}
			if refused != c.refused {
				t.Errorf("after %v: refused %d of 40, want %d", c.calm, refused, c.refused)
			}
		})
	}
}

// TestOverflowHasTwoThresholds checks that overflow starts above 500 ms of wait and ends below
// 100 ms.
func TestOverflowHasTwoThresholds(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, nil)
		for i := range 40 {
			d.come(fmt.Sprint(i), admit.Entry{})
		}
		// Ten a second: 40 wait for 4 s, the last five for half a second.
		for range 40 {
			pass(100 * time.Millisecond)
			d.release(1)
		}
		d.in.Wait()
		for i, line := range d.lines {
			// Overflow starts once four samples give a rate, and lasts through the final 100 ms wait.
			if line.Overflow != (i > 3) {
				t.Errorf("%d: overflow %v with %d queued", i, line.Overflow, line.Waiting)
			}
		}
		pass(time.Minute)
		d.come("later", admit.Entry{})
		d.release(1)
		d.in.Wait()
		if last := d.lines[len(d.lines)-1]; last.Overflow {
			t.Errorf("one queued request caused an overflow: %+v", last)
		}
	})
}

// TestShortTimeoutSpillsImmediately checks that a request with a very short timeout may spill immediately.
// It would otherwise never spill.
func TestShortTimeoutSpillsImmediately(t *testing.T) {
	for patience, want := range map[time.Duration]bool{
		time.Millisecond: true, 499 * time.Millisecond: true, 500 * time.Millisecond: false, 30 * time.Second: false,
	} {
		o := admit.DefaultOptions()
		o.Waits = map[core.ModelName]time.Duration{llama: patience}
		lines, now, tried := admit.NewQueues(o), time.Unix(0, 0), []bool{}
		_, err := lines.Offer(now, admit.Entry{Request: core.Request{Model: llama}}, now, func(_ time.Time, l admit.QueueState) admit.TryResult {
			tried = append(tried, l.Overflow)
			return admit.Wait
		}, func(time.Time, error) {})
		if err != nil {
			t.Fatal(err)
		}
		lines.Free(now, llama)
		if !slices.Equal(tried, []bool{want, want}) {
			t.Errorf("%v: overflow %v when it came and later, want %v", patience, tried, want)
		}
	}
}

// TestHalfFullQueueOverflows checks that length alone triggers spillover, before the
// queue must reject.
func TestHalfFullQueueOverflows(t *testing.T) {
	now, o := time.Unix(0, 0), admit.DefaultOptions()
	o.Bound = 10
	lines := admit.NewQueues(o)
	taken, overflow := true, false
	try := func(_ time.Time, l admit.QueueState) admit.TryResult {
		overflow = l.Overflow
		if taken {
			return admit.Wait
		}
		taken = true
		return admit.Done
	}
	for n := range 10 {
		for range 100 { // a thousand a second
			now = now.Add(time.Millisecond)
			taken = false
			lines.Free(now, llama)
			if _, err := lines.Offer(now, admit.Entry{Request: core.Request{Model: llama}}, now, try, func(time.Time, error) {}); err != nil {
				t.Fatal(err)
			}
		}
		if waiting := lines.Waiting()[llama]; waiting != n || overflow != (n > 6) { // it is one less while one is served
			t.Errorf("%d wait, want %d; overflow %v", waiting, n, overflow)
		}
		if _, err := lines.Offer(now, admit.Entry{Request: core.Request{Model: llama}}, now, try, func(time.Time, error) {}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestZeroLengthQueue(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 1, func(o *admit.Options) { o.Bound = 0 })
		d.come("a", admit.Entry{})
		d.come("b", admit.Entry{Request: core.Request{Class: core.ClassHigh}})
		d.wantOrder("a")
		if why := d.refusal("b").Reason; why != admit.Full {
			t.Errorf("b was refused for %v, want %v", why, admit.Full)
		}
	})
}

// TestRecentRejections checks that immediate rejections count for ten seconds, but timeouts and
// spilled-in requests do not.
func TestRecentRejections(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		d := newDesk(t, 0, func(o *admit.Options) { o.Bound = 2 })
		counts := func(want int) {
			t.Helper()
			if got := d.a.Refused(); got[llama] != want || len(got) > 1 {
				t.Errorf("refused lately: %v, want %d", got, want)
			}
		}
		pass := func(d time.Duration) { <-time.After(d) }
		d.come("waits in vain", admit.Entry{Request: core.Request{MaxWait: 20 * time.Second}})
		d.come("waits too", admit.Entry{Request: core.Request{MaxWait: 20 * time.Second}})
		counts(0)
		d.come("one too many", admit.Entry{})
		counts(1)
		d.come("from elsewhere", admit.Entry{Request: core.Request{From: "us-east"}})
		counts(1)
		pass(5 * time.Second)
		d.come("in a hurry", admit.Entry{Request: core.Request{MaxWait: time.Second}})
		counts(2)
		d.come("of a higher class", admit.Entry{Request: core.Request{Class: core.ClassHigh}})
		counts(3)
		pass(4 * time.Second)
		counts(3)
		pass(time.Second)
		counts(2)
		pass(5 * time.Second)
		counts(0)
		pass(time.Hour)
		counts(0)
		d.in.Wait()
	})
}

func TestQueueThatStopsDrainingOverflows(t *testing.T) {
	now, lines := time.Unix(0, 0), admit.NewQueues(admit.DefaultOptions())
	taken, overflow := true, false
	try := func(_ time.Time, l admit.QueueState) admit.TryResult {
		if overflow = l.Overflow; taken {
			return admit.Wait
		}
		taken = true
		return admit.Done
	}
	for range 101 {
		if _, err := lines.Offer(now, admit.Entry{Request: core.Request{Model: llama}}, now, try, func(time.Time, error) {}); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 {
		now = now.Add(time.Millisecond)
		taken = false
		lines.Free(now, llama)
	}
	for _, want := range []bool{false, true} {
		now = now.Add(300 * time.Millisecond)
		if lines.Free(now, llama); overflow != want {
			t.Errorf("overflow is %v after %v", overflow, now.Sub(time.Unix(0, 0)))
		}
	}
}

func TestDeclinedSpilloverIsNoRefusal(t *testing.T) {
	for from, want := range map[core.RegionID]int{"": 1, "eu": 0} {
		virtualtime.Test(t, func(t *testing.T) {
			registry := prometheus.NewRegistry()
			d := newDesk(t, 0, func(o *admit.Options) { o.Registry = registry })
			err := d.a.Enter(t.Context(), admit.Entry{Request: core.Request{Model: llama, From: from}}, time.Now(), d.try("a"))
			if got := testutil.CollectAndCount(registry, "rhumb_admit_refused_total"); err == nil || got != want {
				t.Errorf("from %q: %v, and %d series of refusals; want an error and %d", from, err, got, want)
			}
		})
	}
}
