package scorecard

// leastConnections is NGINX's least_conn: it holds nothing back, and pods with equal counts take turns.
type leastConnections struct {
	run  *run
	held map[*pod]int
	next int
}

func (l *leastConnections) send(c call, to listener) (hangUp func()) {
	var best *pod
	pods, first := l.run.pods, l.next
	for i := first; i < first+len(pods); i++ {
		p := pods[i%len(pods)]
		if isBetter := best == nil || l.held[p] < l.held[best]; isBetter && p.listed {
			best, l.next = p, i+1
		}
	}
	l.held[best]++
	j := &job{call: c, output: to.output}
	hangUp = func() {
		l.held[best]--
		j.gone = true
	}
	l.run.forward(best, j, func() {
		hangUp()
		to.done()
	})
	return hangUp
}

func (*leastConnections) podsChanged() {}
