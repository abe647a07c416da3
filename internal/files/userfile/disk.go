package userfile

import (
	"cmp"
	"errors"
	"sync"
	"time"
)

// diskTimeout is the default for [Disk.Timeout]. A busy disk can take seconds to sync a file, and Kubernetes
// allows 30 s for a shutdown.
const diskTimeout = 10 * time.Second

// ErrDisk means that a file operation has not returned in time. It may still take effect.
var ErrDisk = errors.New("the disk does not respond")

// Disk runs file operations, which cannot be canceled, one at a time and stops waiting for one that hangs.
// Until that one returns, later operations fail at once, so a hung disk holds a single thread. The zero
// value is ready for use, and is safe for concurrent use.
type Disk struct {
	// Timeout is how long a caller waits for its operation. Zero means 10 s.
	Timeout time.Duration

	mu      sync.Mutex      // held while a caller waits
	overdue <-chan struct{} // closed when the abandoned operation returns; nil if there is none
}

// Do runs operation and returns its error, or [ErrDisk]. The operation can outlive the call, so it must not
// change the caller's variables; use [OnDisk] for a result.
func (d *Disk) Do(operation func() error) error {
	_, err := OnDisk(d, func() (struct{}, error) { return struct{}{}, operation() })
	return err
}

// OnDisk is like [Disk.Do] for an operation that has a result.
func OnDisk[T any](d *Disk, operation func() (T, error)) (T, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var none T
	if d.overdue != nil {
		select {
		case <-d.overdue:
			d.overdue = nil
		default:
			return none, ErrDisk
		}
	}
	var result T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		result, err = operation()
	}()
	select {
	case <-done:
		return result, err
	case <-time.After(cmp.Or(d.Timeout, diskTimeout)):
		d.overdue = done
		return none, ErrDisk
	}
}
