package admit_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

func (h *hall) release(now time.Time, slots int) {
	h.free += slots
	h.lines.Free(now, llama)
}

func (h *hall) wantLog(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(h.said(), ", "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOneKeyCannotFillTheQueueAgainstOthers(t *testing.T) {
	for body, holds := range map[int64]int{32 << 10: 10_000, 1 << 20: 978} {
		h := newHall(1, nil)
		for i := range holds + 1 {
			h.come(noon, fmt.Sprint(i), admit.Entry{Request: core.Request{Key: "job", Memory: body}})
		}
		h.come(noon, "chat", admit.Entry{Request: core.Request{Key: "user", Memory: body}})
		h.release(noon, 2)
		h.wantLog(t, fmt.Sprintf("0s %d queue-full, 0s %d queue-crowded, 0s 0 in, 0s chat in", holds, holds-1))
	}
}

func TestFewLargeBodiesYieldToManySmallOnes(t *testing.T) {
	h := newHall(1, func(o *admit.Options) { o.Memory = 1 << 20 })
	h.come(noon, "large", admit.Entry{Request: core.Request{Key: "a", Memory: 800 << 10}})
	for range 10 {
		h.come(noon, "small", admit.Entry{Request: core.Request{Key: "b"}})
	}
	h.wantLog(t, "0s large queue-crowded")
}

func TestLowTicketsCountOnlyForTheirClass(t *testing.T) {
	h, later := newHall(1, nil), noon.Add(20*time.Second)
	for range 6000 {
		h.come(noon, "low", admit.Entry{Request: core.Request{Class: core.ClassLow}})
	}
	for _, class := range []core.Class{core.ClassLow, core.ClassNormal, core.ClassHigh} {
		var saw []admit.QueueState
		try := func(_ time.Time, line admit.QueueState) admit.TryResult {
			saw = append(saw, line)
			return admit.Wait
		}
		for range 2 {
			req := admit.Entry{Request: core.Request{Model: llama, Class: class, MaxWait: time.Second}}
			if _, err := h.lines.Offer(later, req, noon.Add(-time.Second), try, nil); err != nil {
				t.Errorf("%v: %v", class, err)
			}
		}
		h.lines.Free(later, llama)
		if want := class == core.ClassLow; len(saw) != 2 || saw[0].Overflow != want || saw[1].Overflow != want {
			t.Errorf("%v saw %+v", class, saw)
		}
	}
}

func TestNewestFirst(t *testing.T) {
	const inOrder = "2s a in, 2s other in, 2s b in, 2s retry in, 2s c in, 2s d in"
	for name, c := range map[string]struct {
		isSet bool
		class core.Class
		bound int
		want  string
	}{
		"off":  {false, core.ClassNormal, 9, inOrder},
		"low":  {true, core.ClassLow, 9, inOrder},
		"on":   {true, core.ClassNormal, 9, "2s retry in, 2s other in, 2s d in, 2s c in, 2s a in, 2s b in"},
		"full": {true, core.ClassNormal, 5, "1.5s b queue-crowded, 2s retry in, 2s other in, 2s d in, 2s c in, 2s a in"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHall(1, func(o *admit.Options) {
				o.Bound, o.NewestFirst = c.bound, func(core.ModelName) bool { return c.isSet }
			})
			special := map[string]admit.Entry{"other": {Request: core.Request{Key: "other"}}, "retry": admit.NewEntry(&core.Query{Tried: []core.PodID{"x"}})}
			for i, name := range []string{"a", "b", "other", "retry", "c", "d"} {
				req := special[name]
				req.Class = c.class
				h.come(noon.Add(time.Duration(i)*300*time.Millisecond), name, req)
			}
			h.release(noon.Add(2*time.Second), 6)
			h.wantLog(t, c.want)
		})
	}
}

// BenchmarkLongQueue serves one request and queues another.
func BenchmarkLongQueue(b *testing.B) {
	for _, c := range []struct{ length, keys int }{{100, 1}, {9999, 1}, {9999, 100}, {9999, 9999}} {
		b.Run(fmt.Sprintf("length=%d/keys=%d", c.length, c.keys), func(b *testing.B) {
			lines, isFree, sent := admit.NewQueues(admit.DefaultOptions()), false, 0
			try := func(time.Time, admit.QueueState) admit.TryResult {
				if !isFree {
					return admit.Pass
				}
				isFree = false
				return admit.Done
			}
			offer := func() {
				sent++
				req := admit.Entry{Request: core.Request{Model: llama, Key: fmt.Sprint(sent % c.keys)}}
				if _, err := lines.Offer(noon, req, noon, try, func(time.Time, error) {}); err != nil {
					b.Fatal(err)
				}
			}
			for range c.length {
				offer()
			}
			for b.Loop() {
				isFree = true
				lines.Free(noon, llama)
				offer()
			}
		})
	}
}
