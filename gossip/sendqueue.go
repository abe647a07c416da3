package gossip

import (
	"errors"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/lane"
)

// maxPending is the most messages that wait for the stream to one member. Of
// the same record only the newest waits.
const maxPending = 64

// lanes send messages over streams, one at a time to each member, without ever
// blocking who hands them over. A lane's goroutine lives while it has something
// to send.
type lanes struct {
	send    func(*memberlist.Node, []byte) error
	dropped func()
	failed  func(to string, err error)

	mu     sync.Mutex
	open   map[string]*lane.Lane // by member
	closed bool
	wg     sync.WaitGroup
}

// put hands a message over. It replaces a waiting one of the same key; one too
// many is dropped.
func (l *lanes) put(to *memberlist.Node, key string, m []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	x := l.open[to.Name]
	if x == nil {
		x = lane.New(maxPending)
		l.open[to.Name] = x
		l.wg.Go(func() { l.drain(to, x) })
	}
	if !x.Put(key, m) {
		l.dropped()
	}
}

func (l *lanes) drain(to *memberlist.Node, x *lane.Lane) {
	for {
		l.mu.Lock()
		m := x.Take()
		if l.closed || m == nil {
			delete(l.open, to.Name)
			l.mu.Unlock()
			return
		}
		l.mu.Unlock()
		if err := l.send(to, m); err != nil {
			l.dropped()
			l.failed(to.Name, err)
		}
	}
}

// waiting is for how many members there is something.
func (l *lanes) waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open)
}

// close drops what waits and returns when the last message under way has ended.
// The transport must be shut down before, which ends it.
func (l *lanes) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.wg.Wait()
}

func (n *Node) sendStream(to *memberlist.Node, m []byte) error {
	ml := n.ml.Load()
	if ml == nil {
		return errors.New("gossip node is not running")
	}
	return ml.SendReliable(to, m)
}

func (n *Node) streamFailed(to string, err error) {
	n.log.Debug("failed to send over stream", "to", to, "err", err)
}
