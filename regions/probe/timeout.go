package probe

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"
)

const (
	// pieces is into how many a probe's wait is cut. Of 400 ms one is 50 ms, far more than
	// a goroutine waits for a processor in an agent that has enough of them.
	pieces = 8
	// late is by what part of itself a piece may end late and still count in full.
	late = 2
	// discount is what part of a piece one that ended later counts. On a machine that
	// gets to everything 100 ms late, 400 ms become 4.8 s.
	discount = 4
)

// errSilent ends a probe that was waited for long enough.
var errSilent = errors.New("probe timed out")

// patience is a wait for an answer that hardly counts the time in which this process had
// no processor. An agent that is starved, by its container's limit or by its neighbours,
// reads good answers late. Were that taken for its pods' silence, it would find them all
// gone at once. (The idea is Lifeguard's, Dadgar et al. 2018: who is slow distrusts its
// own alarms.) A little it counts, so that a silent pod is found out in the end.
type patience struct {
	piece time.Duration
	began time.Time // of the present piece
	left  int       // parts of pieces, discount of them each
}

func newPatience(wait time.Duration, now time.Time) patience {
	return patience{piece: wait / pieces, began: now, left: pieces * discount}
}

// passed takes in that a piece is over, as seen at now, and reports whether the wait is.
func (p *patience) passed(now time.Time) bool {
	if now.Sub(p.began) <= p.piece+p.piece/late {
		p.left -= discount
	} else {
		p.left--
	}
	p.began = now
	return p.left <= 0
}

// await gives a context that errSilent ends after a wait of that long by [patience].
func await(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	ctx, give := context.WithCancelCause(ctx)
	p := newPatience(wait, time.Now())
	var mu sync.Mutex // guards p and the timer
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(p.piece, func() {
		// A timer's function is the next to run, while who reads the answer has a place in
		// the queue. Its end is what is late on a busy machine.
		runtime.Gosched()
		mu.Lock()
		defer mu.Unlock()
		switch {
		case ctx.Err() != nil: // the answer is here
		case p.passed(time.Now()):
			give(errSilent)
		default:
			timer.Reset(p.piece)
		}
	})
	return ctx, func() {
		give(nil)
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
	}
}
