package agent

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// proofsSuffix names the file with the pods' proven capacity, beside the state file.
	proofsSuffix = ".capacity"

	saveProofsEvery = 10 * time.Second
)

func (a *Agent) loadProofs() {
	if a.opts.StateFile == "" {
		return
	}
	path := a.opts.StateFile + proofsSuffix
	data, err := os.ReadFile(path)
	if err == nil {
		err = a.pool.RestoreProofs(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		a.log.Warn("failed to read the pods' proven capacity; delete the file, or let the next load replace it", "path", path, "error", err)
	}
}

// saveProofs writes the file when its content changes, and for the last time once ctx is canceled.
func (a *Agent) saveProofs(ctx context.Context) {
	var saved []byte
	for running := a.opts.StateFile != ""; running; {
		running = wakeup.Sleep(ctx, saveProofsEvery)
		data := a.pool.Proofs()
		if data == nil || bytes.Equal(data, saved) {
			continue
		}
		err := atomicfile.Save(a.opts.StateFile+proofsSuffix, data, 0o600)
		diagnostics.Wrote(a.log, "the pods' proven capacity", err)
		if err == nil {
			saved = data
		}
	}
}
