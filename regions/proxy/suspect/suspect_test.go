package suspect

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// rotation is a pool whose pods take turns.
type rotation struct {
	Pods
	now     time.Time
	taking  []core.PodID // the one used last is at the end
	ejected []core.PodID
	failed  int
}

func newRotation(pods ...core.PodID) *rotation {
	return &rotation{now: time.Unix(1e9, 0), taking: pods}
}

func (p *rotation) HasOther(than []core.PodID) bool {
	return slices.ContainsFunc(p.taking, func(pod core.PodID) bool { return !slices.Contains(than, pod) })
}

func (p *rotation) Eject(time.Time, int, int, int) bool {
	last := len(p.taking) - 1
	p.taking, p.ejected = p.taking[:last], append(p.ejected, p.taking[last])
	return true
}

func (p *rotation) send(by sender.ID, fails func(core.PodID) bool) {
	r := Request{By: by, Begun: p.now}
	for range p.taking {
		r.Pod = p.taking[0]
		if p.taking = append(p.taking[1:], r.Pod); !p.Skips(r) {
			break
		}
	}
	if p.now = p.now.Add(10 * time.Millisecond); fails(r.Pod) {
		p.failed++
		p.Erred(p.now, r, p)
	} else {
		p.Served(p.now, r)
	}
}

func TestBrokenPodsAreEjected(t *testing.T) {
	for name, c := range map[string]struct {
		healthy, broken            []core.PodID
		senders, badOneIn, mayFail int
	}{
		"one of two":       {[]core.PodID{"a"}, []core.PodID{"x"}, 1, 1e9, 7},
		"two of four":      {[]core.PodID{"a", "b"}, []core.PodID{"x", "y"}, 1, 1e9, 18},
		"many senders":     {[]core.PodID{"a"}, []core.PodID{"x"}, 500, 1e9, 9},
		"among bad inputs": {[]core.PodID{"a"}, []core.PodID{"x"}, 1, 10, 100 + 20},
	} {
		p := newRotation(slices.Concat(c.broken, c.healthy)...)
		for i := 1; i <= 1000; i++ {
			p.send(sender.ID(1+i%c.senders), func(pod core.PodID) bool { return i%c.badOneIn == 0 || slices.Contains(c.broken, pod) })
		}
		if slices.Sort(p.ejected); !slices.Equal(p.ejected, c.broken) || p.failed > c.mayFail {
			t.Errorf("%s: ejected %v, and %d failed", name, p.ejected, p.failed)
		}
	}
}

func TestBadInputsEjectNoPod(t *testing.T) {
	inputs := map[string]func(i int) bool{}
	for _, share := range []float64{0.01, 0.1, 0.3, 0.5, 0.9, 1} {
		random := rand.New(rand.NewPCG(1, 2))
		inputs[fmt.Sprint("a share of ", share)] = func(int) bool { return random.Float64() < share }
	}
	for period := 2; period <= 12; period++ {
		for bad := 1; bad < period; bad++ {
			inputs[fmt.Sprint(bad, " of every ", period)] = func(i int) bool { return i%period < bad }
		}
	}
	for name, isBad := range inputs {
		for pods := 2; pods <= 4; pods++ {
			p := newRotation([]core.PodID{"a", "b", "c", "d"}[:pods]...)
			for i := range 2000 {
				p.send(1, func(core.PodID) bool { return isBad(i) })
			}
			if p.ejected != nil {
				t.Errorf("%s, %d pods: ejected %v", name, pods, p.ejected)
			}
		}
	}
}

func TestWhoSkipsASuspectAndForHowLong(t *testing.T) {
	p := newRotation("x", "a")
	p.send(1, func(core.PodID) bool { return true })
	skips := func(by sender.ID, after time.Duration) bool {
		return p.Skips(Request{BackendID: core.BackendID{Pod: "x"}, By: by, Begun: p.now.Add(after)})
	}
	if got := []bool{skips(2, 0), skips(1, 2*skipFor), skips(1, 0), skips(1, 0)}; !slices.Equal(got, []bool{false, false, true, false}) {
		t.Errorf("another sender, much later, at once, and again: %v", got)
	}
	if p.Served(p.now.Add(2*forgetAfter), Request{}); p.Any() {
		t.Error("a pod that is gone is still suspected")
	}
}

func TestErrorsOnTheOnlyPossiblePodDoNotCount(t *testing.T) {
	p := newRotation("x")
	if p.send(1, func(core.PodID) bool { return true }); p.Any() {
		t.Error("the pod is suspected")
	}
}
