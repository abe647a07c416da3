package spill

import "time"

// After a connection to a region has failed, that region is sent no request merely to make the request faster. Directors do not
// notice a link that is broken only between two regions. The pause begins at firstLinkPause, and grows by linkPauseFactor with
// each further failure, up to longestLinkPause.
const (
	firstLinkPause   = 5 * time.Second
	linkPauseFactor  = 4
	longestLinkPause = 5 * time.Minute
)

// link holds the failures of connections to one region since it last served a request. The zero value has none.
type link struct {
	failed time.Time
	pause  time.Duration
}

func (l link) works(now time.Time) bool { return l.pause == 0 || now.Sub(l.failed) >= l.pause }

// afterFailure returns the link after the failure of a request that was sent at the given time.
func (l link) afterFailure(now, sent time.Time) link {
	if sent.After(l.failed) { // a request that was already on its way shows nothing new
		l.pause = min(max(firstLinkPause, linkPauseFactor*l.pause), longestLinkPause)
	}
	l.failed = now
	return l
}
