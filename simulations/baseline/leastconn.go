package baseline

import (
	"slices"

	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// leastConnections is NGINX's least_conn: it holds nothing back, and pods with equal counts take turns.
type leastConnections struct {
	pods []*gpu.Distant
	held map[*gpu.Distant]int
	at   map[*gpu.Sequence]*gpu.Distant
	next int
}

// LeastConnections returns one instance of NGINX with least_conn. It counts only its own calls.
func LeastConnections() Direct {
	return &leastConnections{held: map[*gpu.Distant]int{}, at: map[*gpu.Sequence]*gpu.Distant{}}
}

// Send implements [Direct].
func (l *leastConnections) Send(c engine.Call, to engine.Listener) (hangUp func()) {
	var s *gpu.Sequence
	hangUp = func() {
		p := l.at[s]
		l.held[p]--
		delete(l.at, s)
		p.Drop(s)
	}
	s = newSequence(c, to, func() {}, hangUp)
	l.assign(s).Add(s)
	return hangUp
}

func (l *leastConnections) assign(s *gpu.Sequence) (best *gpu.Distant) {
	first := l.next
	for i := first; i < first+len(l.pods); i++ {
		if p := l.pods[i%len(l.pods)]; best == nil || l.held[p] < l.held[best] {
			best, l.next = p, i+1
		}
	}
	l.held[best]++
	l.at[s] = best
	return best
}

// SetPods implements [Direct]. It moves the backlog of a removed pod, at no cost. The pod would otherwise go on working
// for minutes.
func (l *leastConnections) SetPods(pods []*gpu.Distant) {
	removed := slices.DeleteFunc(slices.Clone(l.pods), func(p *gpu.Distant) bool { return slices.Contains(pods, p) })
	l.pods = pods
	for _, p := range removed {
		for _, s := range p.TakeWaiting(func(s *gpu.Sequence) bool { return l.at[s] != nil }) {
			l.assign(s).Server.Add(s)
		}
	}
}
