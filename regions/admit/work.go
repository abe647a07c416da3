package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// A pod gets a few requests more than it runs, so a request may spend part of its place's time waiting inside the pod.
// For a short request among long ones, that is most of the time. A share's places therefore count only for the part of their
// time that its tokens account for.

const (
	// wholePlace is the work of a place that is in use throughout.
	wholePlace = 1024
	// leastPlace bounds the discount, for work that tokens do not show.
	leastPlace = wholePlace / 32

	// promptPerOutput is how many prompt tokens count as one generated token. GPUs read more in that time.
	promptPerOutput = 100

	// maxTokens is above any true count.
	maxTokens = 1 << 22

	// recentTime is about how much of the latest requests' time a ratio covers.
	recentTime = time.Minute
)

// ratio holds a quantity of the latest requests, and the time that they took.
type ratio struct {
	amount int64
	took   time.Duration
}

func (r *ratio) add(amount int64, took, span time.Duration) {
	if r.took > span {
		r.amount /= 2
		r.took /= 2
	}
	r.amount += amount
	r.took += took
}

// Served records the end of an attempt, for which a pod has generated so many tokens. With 0 tokens, all its time counts.
func (ls *Lines) Served(now time.Time, req *regions.Request, out *regions.Outcome, tokens int64) {
	l := ls.byModel[req.Model]
	if l == nil || out.Took <= 0 {
		return
	}
	user := l.classes.userOf(req)
	ran := out.Took
	if tokens > 0 && tokens <= maxTokens {
		l.generated.add(tokens, out.Took, recentTime*time.Duration(1+user.party().parent.held()))
		perToken := min(time.Minute, l.generated.took/time.Duration(l.generated.amount))
		prompt := min(max(0, int64(out.PromptTokens)), maxTokens)
		ran = min(ran, perToken*time.Duration(tokens+prompt/promptPerOutput))
	}
	if out.Parts {
		ran = max(ran, out.Took-out.TTFT) // a slow reader holds its place too
	}
	for s := user; s.parent != nil; s = s.parent {
		s.running.add(int64(ran), out.Took, recentTime)
	}
	user.apply(now, change{})
}

// Served is like [Lines.Served].
func (a *Admission) Served(now time.Time, req *regions.Request, out *regions.Outcome, tokens int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lines.Served(now, req, out, tokens)
}

// workPerPlace returns what each of the share's places counts for, up to wholePlace.
func (s *share) workPerPlace() int {
	if s.running.took == 0 {
		return wholePlace
	}
	return max(leastPlace, int(wholePlace*s.running.amount/int64(s.running.took)))
}

// currentWork returns the work that an active share holds in the region.
func (s *share) currentWork() int {
	if s.isIdle() {
		return 0
	}
	return s.held()*s.workPerPlace() + s.away*wholePlace
}

func (s *share) placesHere() int { return max(0, s.places()-s.away) }

// places returns the share's work in whole places.
func (s *share) places() int { return (s.work + wholePlace/2) / wholePlace }
