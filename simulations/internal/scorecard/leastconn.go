package scorecard

import "slices"

// leastConnections is NGINX's least_conn: it holds nothing back, and pods with equal counts take turns.
type leastConnections struct {
	run  *run
	held map[*pod]int
	at   map[*job]*pod
	next int
}

func (l *leastConnections) send(c call, to listener) (hangUp func()) {
	j := &job{call: c, output: to.output}
	hangUp = func() {
		l.held[l.at[j]]--
		delete(l.at, j)
		j.gone = true
	}
	l.run.forward(l.assign(j), j, func() {
		hangUp()
		to.done()
	})
	return hangUp
}

func (l *leastConnections) assign(j *job) (best *pod) {
	pods, first := l.run.pods, l.next
	for i := first; i < first+len(pods); i++ {
		p := pods[i%len(pods)]
		if isBetter := best == nil || l.held[p] < l.held[best]; isBetter && p.listed {
			best, l.next = p, i+1
		}
	}
	l.held[best]++
	l.at[j] = best
	return best
}

// podsChanged moves the backlog of a removed pod, at no cost. The pod would otherwise go on working for minutes.
func (l *leastConnections) podsChanged() {
	move := func(j *job) bool {
		from := l.at[j]
		if from == nil || from.listed {
			return false
		}
		l.assign(j).add(j)
		return true
	}
	for _, p := range l.run.pods {
		for _, s := range p.schedulers {
			s.waiting = slices.DeleteFunc(s.waiting, move)
		}
	}
}
