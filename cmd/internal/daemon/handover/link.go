package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// errGone is wrapped by the error of a call whose link has closed.
var errGone = errors.New("it has exited")

// message is one line on a link: a call, its reply, or without an ID the reason why the sender exits.
type message struct {
	ID    uint64          `json:"id,omitempty"`
	Call  string          `json:"call,omitempty"`
	Body  json.RawMessage `json:"body,omitempty"`
	Error string          `json:"error,omitempty"`
}

// handler answers the other process's calls.
type handler func(call string, body []byte) (any, error)

// link carries calls in both directions between the two processes.
type link struct {
	conn  net.Conn
	pid   int           // of the other process
	done  chan struct{} // closed when reading has ended
	err   error         // why it has
	tasks sync.WaitGroup

	mu      sync.Mutex
	lastID  uint64
	waiting map[uint64]chan message
}

func newLink(conn net.Conn, pid int) *link {
	return &link{conn: conn, pid: pid, done: make(chan struct{}), waiting: map[uint64]chan message{}}
}

// start reads messages until either side closes the link.
func (l *link) start(handle handler) {
	l.tasks.Go(func() {
		l.err = l.read(handle)
		_ = l.conn.Close()
		close(l.done)
	})
}

func (l *link) read(handle handler) error {
	for in := json.NewDecoder(l.conn); ; {
		var m message
		switch err := in.Decode(&m); {
		case err != nil:
			return errGone
		case m.ID == 0:
			return fmt.Errorf("%w: %s", errGone, m.Error)
		case m.Call != "":
			l.tasks.Go(func() { l.answer(m, handle) })
		default:
			if caller := l.takeCaller(m.ID); caller != nil {
				caller <- m
			}
		}
	}
}

func (l *link) answer(m message, handle handler) {
	reply := message{ID: m.ID}
	result, err := handle(m.Call, m.Body)
	if err == nil {
		reply.Body, err = json.Marshal(result)
	}
	if err != nil {
		reply.Error = err.Error()
	}
	l.send(reply)
}

// send writes a message with one Write, which a connection does not interleave with others. The reader notices a failure.
func (l *link) send(m message) { _ = json.NewEncoder(l.conn).Encode(m) }

func (l *link) takeCaller(id uint64) chan message {
	l.mu.Lock()
	defer l.mu.Unlock()
	caller := l.waiting[id]
	delete(l.waiting, id)
	return caller
}

// call sends in, and decodes the reply into out unless that is nil.
func (l *link) call(ctx context.Context, name string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	replied := make(chan message, 1)
	l.mu.Lock()
	l.lastID++
	id := l.lastID
	l.waiting[id] = replied
	l.mu.Unlock()
	defer l.takeCaller(id)
	go l.send(message{ID: id, Call: name, Body: body}) // blocks while the other process is stalled, until the link closes
	var reply message
	select {
	case reply = <-replied:
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-l.done:
		if len(replied) == 0 {
			return l.err
		}
		reply = <-replied
	}
	switch {
	case reply.Error != "":
		return errors.New(reply.Error)
	case out == nil:
		return nil
	default:
		return json.Unmarshal(reply.Body, out)
	}
}

// endsWithin waits for the other process to close the link, and reports whether it has.
func (l *link) endsWithin(limit time.Duration) bool {
	select {
	case <-l.done:
		return true
	case <-time.After(limit):
		return false
	}
}

// close also waits for the handlers.
func (l *link) close() {
	_ = l.conn.Close()
	l.tasks.Wait()
}
