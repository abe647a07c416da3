package lanes

import (
	"bytes"
	"cmp"
	"io"
	"sync"
	"time"
)

const (
	// maxBacklog is how many bytes may wait in a lane before they hold up the other lanes.
	maxBacklog = 64 << 10
	// quietAfter is the age of a lane's last input at which that cannot have crossed with the lane's idle timeout.
	quietAfter = 100 * time.Millisecond
)

// pipe is like [io.Pipe], with a buffer.
type pipe struct {
	mu      sync.Mutex
	change  sync.Cond
	backlog bytes.Buffer
	written time.Time
	err     error // follows the backlog
}

func newPipe() *pipe {
	p := new(pipe)
	p.change.L = &p.mu
	return p
}

func (p *pipe) Read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.backlog.Len() == 0 {
		if p.err != nil {
			return 0, p.err
		}
		p.change.Wait()
	}
	p.change.Broadcast()
	return p.backlog.Read(b)
}

func (p *pipe) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.err == nil && p.backlog.Len() >= maxBacklog {
		p.change.Wait()
	}
	if p.written = time.Now(); p.err != nil {
		return 0, io.ErrClosedPipe
	}
	p.change.Broadcast()
	return p.backlog.Write(b)
}

// Close fails pending and later calls.
func (p *pipe) Close() error {
	p.end(io.ErrClosedPipe)
	return nil
}

// end makes reads return err after the backlog. Only the first call has an effect.
func (p *pipe) end(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.err = cmp.Or(p.err, err)
	p.change.Broadcast()
}

// isQuiet reports whether all input was read, and none is recent.
func (p *pipe) isQuiet() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.backlog.Len() == 0 && time.Since(p.written) >= quietAfter
}
