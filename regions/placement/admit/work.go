package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// A pod is sent a few more requests than it runs, so a request may hold a place while it only waits inside the pod. For a
// short request among long ones, that wait is most of its time. A share's places are therefore discounted: they count only
// for the part of their time that the tokens of the share's requests account for. The discounted amount is called work.

const (
	// wholePlace is what one place counts for in fair sharing if its request runs all the time, and never waits inside the
	// pod. Fractions of a place are thus in units of 1/wholePlace.
	wholePlace = 1024
	// leastPlace is the least that a place counts for in fair sharing, however few tokens its requests have, because a
	// request can cause work that its tokens do not show.
	leastPlace = wholePlace / 32

	// promptPerOutput is how many prompt tokens count as much as one generated token when a request's running time is
	// estimated from its tokens. In the time of one generated token, GPUs really read more prompt tokens than this.
	promptPerOutput = 100

	// maxTokens bounds the token counts that are believed. It is above the true count of any request.
	maxTokens = 1 << 22

	// recentTime is about how much request time the estimates of running time cover. Once the requests in an estimate have
	// taken longer than that in total, they count half.
	recentTime = time.Minute
)

// ratio holds two decaying sums over recent requests: a quantity, such as their tokens, and the time that the requests took.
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

// Served records the end of an attempt of req on a pod, which generated the given number of tokens. From the tokens, it
// estimates how much of the attempt's time was work and not a wait inside the pod. Only that part counts against the
// request's user, key and team in fair sharing. If tokens is 0, all the time counts.
func (ls *Queues) Served(now time.Time, req *core.Request, out *core.Outcome, tokens int64) {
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
		ran = max(ran, out.Took-out.TTFT) // streaming always counts, since a slow reader holds its place too
	}
	for s := user; s.parent != nil; s = s.parent {
		s.running.add(int64(ran), out.Took, recentTime)
	}
	user.apply(now, change{})
}

// Served records the end of an attempt of req on a pod, so that fair sharing leaves out the time that the request only
// waited inside the pod; see [Queues.Served].
func (a *Admission) Served(now time.Time, req *core.Request, out *core.Outcome, tokens int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queues.Served(now, req, out, tokens)
}

// workPerPlace returns what each of the share's places counts for in fair sharing, from leastPlace to wholePlace. The result
// is in proportion to the part of their time that the share's requests really run.
func (s *share) workPerPlace() int {
	if s.running.took == 0 {
		return wholePlace
	}
	return max(leastPlace, int(wholePlace*s.running.amount/int64(s.running.took)))
}

// currentWork returns the share's places in the whole region, in units of 1/wholePlace. Its places at this gateway are
// discounted for waits inside pods, and those at other gateways count as reported. The result is 0 if the share has no
// requests at this gateway.
func (s *share) currentWork() int {
	if s.isIdle() {
		return 0
	}
	return s.held()*s.workPerPlace() + s.away*wholePlace
}

func (s *share) placesHere() int { return max(0, s.places()-s.away) }

// places returns the number of places that the share counts as holding in the whole region. Waits inside pods are
// discounted, and the result is rounded.
func (s *share) places() int { return (s.work + wholePlace/2) / wholePlace }
