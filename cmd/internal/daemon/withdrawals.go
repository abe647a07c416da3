package daemon

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// saveWithdrawals writes to a keys file what a command could not, because the disk was full. It runs until ctx is canceled.
func saveWithdrawals(ctx context.Context, keysFile string) {
	for wakeup.Sleep(ctx, 5*time.Second) {
		_ = keysfile.SavePending(keysFile) // the withdrawals hold meanwhile
	}
}
