package gossip

import (
	"errors"
	"log/slog"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/gossip/sendqueue"
)

// maxPending caps the stream messages queued per member. Only the newest version of each
// record is queued.
const maxPending = 64

// sendQueues sends stream messages serially per member without blocking the caller. Each member's
// goroutine exits when its queue is empty.
type sendQueues struct {
	send    func(*memberlist.Node, []byte) error
	dropped func()
	log     *slog.Logger

	mu     sync.Mutex
	open   map[string]*sendqueue.Queue // by member
	closed bool
	wg     sync.WaitGroup
}

// put queues a message, replacing any with the same key. It drops the message if the queue is
// full.
func (l *sendQueues) put(to *memberlist.Node, key string, m []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	x := l.open[to.Name]
	if x == nil {
		x = sendqueue.New(maxPending)
		l.open[to.Name] = x
		l.wg.Go(func() { l.drain(to, x) })
	}
	if !x.Put(key, m) {
		l.dropped()
	}
}

func (l *sendQueues) drain(to *memberlist.Node, x *sendqueue.Queue) {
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
			l.log.Debug("failed to send over stream", "to", to.Name, "err", err)
		}
	}
}

// waiting returns the number of members with pending messages.
func (l *sendQueues) waiting() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.open)
}

// close discards queued messages and waits for sends in progress. Shut down the transport
// first to interrupt them.
func (l *sendQueues) close() {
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
