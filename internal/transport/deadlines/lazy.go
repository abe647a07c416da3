package deadlines

import (
	"net/http"
	"sync"
	"time"
)

// Lazy keeps the deadlines of an HTTP/2 request, and tells the server only of one that has passed. net/http
// sends a message to the connection's goroutine for every other change, and a stream makes two per token.
type Lazy struct {
	http.ResponseWriter

	mu          sync.Mutex
	server      Setter // nil after Finish
	read, write time.Time
	timer       *time.Timer
	due         time.Time // when timer fires; zero if it is not running
}

// NewLazy wraps w. The handler must call [Lazy.Finish] before it returns.
func NewLazy(w http.ResponseWriter) *Lazy { return &Lazy{ResponseWriter: w, server: Of(w)} }

// Unwrap lets http.ResponseController reach the server's writer.
func (l *Lazy) Unwrap() http.ResponseWriter { return l.ResponseWriter }

// SetReadDeadline implements [Setter].
func (l *Lazy) SetReadDeadline(t time.Time) error { return l.set(&l.read, t) }

// SetWriteDeadline implements [Setter].
func (l *Lazy) SetWriteDeadline(t time.Time) error { return l.set(&l.write, t) }

func (l *Lazy) set(deadline *time.Time, t time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if *deadline = t; !t.IsZero() && (l.due.IsZero() || t.Before(l.due)) {
		l.checkLocked()
	}
	return nil
}

func (l *Lazy) fire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkLocked()
}

// checkLocked passes on the deadlines that have passed, and sets the timer for the next one.
func (l *Lazy) checkLocked() {
	if l.server == nil {
		return
	}
	now, past := time.Now(), time.Unix(1, 0)
	if !l.read.IsZero() && !l.read.After(now) {
		l.read, _ = time.Time{}, l.server.SetReadDeadline(past)
	}
	if !l.write.IsZero() && !l.write.After(now) {
		l.write, _ = time.Time{}, l.server.SetWriteDeadline(past)
	}
	if l.due = l.read; l.due.IsZero() || !l.write.IsZero() && l.write.Before(l.due) {
		l.due = l.write
	}
	switch {
	case l.due.IsZero():
	case l.timer == nil:
		l.timer = time.AfterFunc(l.due.Sub(now), l.fire)
	default:
		l.timer.Reset(l.due.Sub(now))
	}
}

// Finish leaves the write deadline to the server, for the bytes that it sends after the handler returns.
func (l *Lazy) Finish() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
	}
	if !l.write.IsZero() {
		_ = l.server.SetWriteDeadline(l.write) // not every ResponseWriter supports deadlines
	}
	l.server = nil
}
