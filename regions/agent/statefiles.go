package agent

import (
	"context"
	"errors"
	"sync"
)

// stateFiles runs the writers of the usage file, the limits file and the capacity file.
type stateFiles struct {
	mu      sync.Mutex         // held while the files change hands
	cancel  context.CancelFunc // nil while the writers are stopped
	writers sync.WaitGroup
}

func (a *Agent) startWritersLocked() {
	ctx, cancel := context.WithCancel(context.Background())
	a.files.cancel = cancel
	a.files.writers.Go(func() { _ = a.counts.Run(ctx) }) // it never fails
	a.files.writers.Go(func() { a.records.run(ctx) })
	a.files.writers.Go(func() { a.saveProofs(ctx) })
}

// stopWritersLocked returns once the counts have been saved.
func (a *Agent) stopWritersLocked() {
	if a.files.cancel != nil {
		a.files.cancel()
		a.files.cancel = nil
	}
	a.files.writers.Wait()
}

// startFiles starts to write the files, unless another process has them.
func (a *Agent) startFiles() {
	a.files.mu.Lock()
	defer a.files.mu.Unlock()
	if !a.opts.Standby && a.files.cancel == nil {
		a.startWritersLocked()
	}
}

// closeFiles saves and closes the files. It fails if records were lost.
func (a *Agent) closeFiles() (lost error) {
	if a.overlap.beforeClose != nil {
		lost = a.overlap.beforeClose()
	}
	a.files.mu.Lock()
	defer a.files.mu.Unlock()
	a.stopWritersLocked()
	if a.records.file != nil {
		lost = errors.Join(lost, a.records.file.Close())
	}
	return lost
}
