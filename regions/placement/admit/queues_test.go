package admit_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

var noon = time.Date(2026, 4, 1, 12, 0, 0, 0, time.UTC)

// hall drives Lines with a fixed number of slots and a manual clock, and logs the outcomes.
type hall struct {
	lines   *admit.Queues
	free    int
	tickets map[string]*admit.Ticket
	log     []string
}

func newHall(seed uint64, tune func(*admit.Options)) *hall {
	o := admit.DefaultOptions()
	random := rand.New(rand.NewPCG(seed, 0))
	o.Rand = func(most time.Duration) time.Duration { return time.Duration(random.Int64N(int64(most))) }
	if tune != nil {
		tune(&o)
	}
	return &hall{lines: admit.NewQueues(o), tickets: map[string]*admit.Ticket{}}
}

func (h *hall) say(now time.Time, name string, what any) {
	h.log = append(h.log, fmt.Sprintf("%v %s %v", now.Sub(noon), name, what))
}

func (h *hall) said() []string {
	out := h.log
	h.log = nil
	return out
}

// come offers a request and logs its admission, rejection or deadline.
func (h *hall) come(now time.Time, name string, req admit.Entry) *admit.Ticket {
	req.Model = llama
	try := func(time.Time, admit.QueueState) admit.TryResult {
		if h.free == 0 {
			return admit.Wait
		}
		h.free--
		return admit.Done
	}
	t, err := h.lines.Offer(now, req, now, try, func(now time.Time, err error) { h.say(now, name, told(err)) })
	switch {
	case t != nil:
		h.tickets[name] = t
	default:
		h.say(now, name, told(err))
	}
	return t
}

func told(err error) string {
	var refused *admit.RefusedError
	if errors.As(err, &refused) {
		return refused.Reason.String()
	}
	if err == nil {
		return "in"
	}
	return err.Error()
}

func TestQueuesOverTime(t *testing.T) {
	type step struct {
		at   time.Duration
		do   func(h *hall, now time.Time)
		want string // the joined log
	}
	come := func(name string, req admit.Entry) func(*hall, time.Time) {
		return func(h *hall, now time.Time) { h.come(now, name, req) }
	}
	leave := func(name string) func(*hall, time.Time) {
		return func(h *hall, now time.Time) {
			h.say(now, name, told(h.lines.Withdraw(now, h.tickets[name], admit.Late)))
		}
	}
	release := func(n int) func(*hall, time.Time) {
		return func(h *hall, now time.Time) { h.free += n; h.lines.Free(now, llama) }
	}
	high, low := admit.Entry{Request: core.Request{Class: core.ClassHigh}}, admit.Entry{Request: core.Request{Class: core.ClassLow}}
	for name, steps := range map[string][]step{
		"a request that finds a slot does not wait": {
			{0, func(h *hall, now time.Time) { h.free = 1; h.come(now, "a", admit.Entry{}) }, "0s a in"},
			{0, come("b", admit.Entry{}), ""},
		},
		"by class, then by arrival": {
			{0, come("low", low), ""},
			{time.Second, come("a", admit.Entry{}), ""},
			{2 * time.Second, come("b", admit.Entry{}), ""},
			{3 * time.Second, come("high", high), ""},
			{4 * time.Second, release(3), "4s high in, 4s a in, 4s b in"},
			{5 * time.Second, release(1), "5s low in"},
		},
		"the line is full, but for a higher class": {
			{0, come("a", admit.Entry{}), ""},
			{0, come("b", admit.Entry{}), ""},
			{0, come("c", admit.Entry{}), "0s c queue-full"},
			{time.Second, come("high", high), "1s b queue-crowded"},
			{2 * time.Second, leave("b"), "2s b queue-crowded"}, // the earlier result is kept
			{2 * time.Second, release(2), "2s high in, 2s a in"},
		},
		"a canceled request leaves the queue": {
			{0, come("a", admit.Entry{}), ""},
			{time.Second, come("b", admit.Entry{}), ""},
			{2 * time.Second, leave("a"), "2s a queue-timeout"},
			{2 * time.Second, leave("a"), "2s a queue-timeout"}, // once is enough
			{3 * time.Second, release(1), "3s b in"},
			{3 * time.Second, leave("b"), "3s b in"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHall(1, func(o *admit.Options) {
				if strings.Contains(name, "full") {
					o.Bound = 2
				}
			})
			for i, s := range steps {
				s.do(h, noon.Add(s.at))
				if got := strings.Join(h.said(), ", "); got != s.want {
					t.Errorf("step %d at %v: %q, want %q", i, s.at, got, s.want)
				}
			}
		})
	}
}

// TestFirstTicketStartsPolling checks that only the first ticket starts polling, until a poll
// finds the queue empty.
func TestFirstTicketStartsPolling(t *testing.T) {
	h := newHall(1, nil)
	if h.lines.Poll(noon, llama, core.ForSlot) {
		t.Error("an unknown model is to be polled")
	}
	if !h.come(noon, "a", admit.Entry{}).Polls() || h.come(noon, "b", admit.Entry{}).Polls() {
		t.Error("only the first ticket should poll")
	}
	if !h.lines.Poll(noon.Add(50*time.Millisecond), llama, core.ForSlot) {
		t.Error("polling stopped with two requests queued")
	}
	h.free = 2 // without calling Free
	if h.lines.Poll(noon.Add(100*time.Millisecond), llama, core.ForSlot) {
		t.Error("polling continues on an empty queue")
	}
	if got := strings.Join(h.said(), ", "); got != "100ms a in, 100ms b in" {
		t.Errorf("poll admitted %q", got)
	}
	if !h.come(noon.Add(time.Second), "c", admit.Entry{}).Polls() {
		t.Error("the next ticket does not restart polling")
	}
}

func TestOnlyARequestThatMayLeaveIsTriedBehindAQueue(t *testing.T) {
	for mayLeave, want := range map[bool][]admit.QueueState{false: nil, true: {{Waiting: 1, Ahead: 1, Behind: true}}} {
		h := newHall(1, nil)
		h.come(noon, "first", admit.Entry{})
		var tried []admit.QueueState
		try := func(_ time.Time, line admit.QueueState) admit.TryResult {
			line.MayHold = false
			tried = append(tried, line)
			return admit.Wait
		}
		ticket, err := h.lines.Offer(noon, admit.Entry{Request: core.Request{Model: llama}, MayLeave: mayLeave}, noon, try, func(time.Time, error) {})
		if ticket == nil || !slices.Equal(tried, want) {
			t.Errorf("may leave %t: tried with %+v, and queued with the error %v; want %+v", mayLeave, tried, err, want)
		}
	}
}

func TestTicketDeadlines(t *testing.T) {
	for asked, want := range map[time.Duration]time.Duration{
		0: 30 * time.Second, 2 * time.Second: 2 * time.Second, time.Hour: 10 * time.Minute,
	} {
		h := newHall(1, nil)
		if got := h.come(noon, "a", admit.Entry{Request: core.Request{MaxWait: asked}}).Due().Sub(noon); got != want {
			t.Errorf("MaxWait %v: due after %v, want %v", asked, got, want)
		}
	}
}

// TestQueuesAreDeterministic checks that outcomes and retry delays are deterministic.
func TestQueuesAreDeterministic(t *testing.T) {
	busy := func(seed uint64) []string {
		h := newHall(seed, func(o *admit.Options) { o.Bound = 20 })
		random := rand.New(rand.NewPCG(7, 0))
		for i := range 3000 {
			now := noon.Add(time.Duration(i) * 300 * time.Millisecond)
			name := fmt.Sprint(i)
			req := admit.Entry{Request: core.Request{Class: core.Class(random.IntN(3) - 1), MaxWait: time.Duration(random.IntN(20)) * time.Second, Model: llama}}
			tk, err := h.lines.Offer(now, req, now, func(time.Time, admit.QueueState) admit.TryResult {
				if h.free == 0 {
					return admit.Wait
				}
				h.free--
				return admit.Done
			}, func(now time.Time, err error) { h.say(now, name, err) })
			if tk == nil {
				h.say(now, name, err)
			} else if random.IntN(5) == 0 {
				h.say(now, name, h.lines.Withdraw(now.Add(time.Second), tk, admit.Late))
			}
			if i%2 == 0 {
				h.free++
				h.lines.Free(now, llama)
			}
		}
		return h.said()
	}
	one, again, other := busy(1), busy(1), busy(2)
	if !slices.Equal(one, again) {
		t.Error("the same seed ended otherwise")
	}
	if slices.Equal(one, other) {
		t.Error("another seed did not change any retry delay")
	}
}

// TestAdmissionDoesNotAllocate checks that immediate admission does not allocate.
func TestAdmissionDoesNotAllocate(t *testing.T) {
	lines := admit.NewQueues(admit.DefaultOptions())
	try := func(time.Time, admit.QueueState) admit.TryResult { return admit.Done }
	req := admit.Entry{Request: core.Request{Model: llama}}
	// So that the model is known.
	tk, _ := lines.Offer(noon, req, noon, func(time.Time, admit.QueueState) admit.TryResult { return admit.Wait }, nil)
	_ = lines.Withdraw(noon, tk, admit.Late)
	if got := testing.AllocsPerRun(100, func() { _, _ = lines.Offer(noon, req, noon, try, nil) }); got != 0 {
		t.Errorf("%v allocations, want 0", got)
	}
}
