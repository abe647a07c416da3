package handover

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/process/overlap"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// quietTime is how long idle connections stay open after the last request. Closing one sooner would race with the next
// request of a busy client, whose response can instead tell it to reconnect.
const quietTime = 5 * time.Second

// retire leaves new connections and the state directory to the next process, and stops this one when its clients have gone.
func (p *Process) retire(ctx context.Context, next *link) {
	p.enter(replaced, next)
	p.SetLock(nil)
	for _, l := range p.listeners {
		l.leave()
	}
	p.host.Gateway.Retire()
	p.host.Log.Warn("replaced by a new process; finishing the running requests", "pid", os.Getpid(), "new_pid", next.pid)
	p.retiring.Go(func() error { return p.forward(context.WithoutCancel(ctx), next) })
	p.retiring.Go(func() error {
		awaitQuiet(ctx, func() overlap.Activity {
			return overlap.Activity{Connections: int(p.adminConns.Load()), Limit: quietTime}
		})
		p.host.CloseAdmin()
		return nil
	})
	p.retiring.Go(func() error {
		awaitQuiet(ctx, func() overlap.Activity {
			a := p.host.Gateway.Activity()
			a.Connections += int(p.adminConns.Load())
			return a
		})
		p.host.Stop()
		return nil
	})
}

// awaitQuiet waits until there is no connection, no request has run for quietTime, or the limit has passed.
func awaitQuiet(ctx context.Context, activity func() overlap.Activity) {
	began := time.Now()
	for lastBusy := began; wakeup.Sleep(ctx, pollInterval); {
		a := activity()
		if a.Requests > 0 {
			lastBusy = time.Now()
		}
		if a.Connections == 0 || time.Since(lastBusy) >= quietTime || time.Since(began) >= a.Limit {
			return
		}
	}
}

// forward sends records and counts to the next process, until those of the last request have arrived.
func (p *Process) forward(ctx context.Context, next *link) error {
	defer next.close()
	for {
		isFinished := isClosed(p.finished)
		u := p.host.Gateway.Report(isFinished)
		u.Records = p.host.Gateway.TakeRecords()
		if _, err := p.exchange(ctx, next, u); err != nil {
			return p.abandon(u.Records, fmt.Errorf("the new process %d has failed: %w", next.pid, err))
		}
		if isFinished && len(u.Records) == 0 {
			_ = next.call(ctx, callGoodbye, nil, nil) // without it, usage reports warn
			return nil
		}
		select {
		case <-p.finished:
		case <-time.After(pollInterval):
		}
	}
}

// abandon stops this process after the loss of the next, and logs the records that nobody will write.
func (p *Process) abandon(unsent []usage.Record, cause error) error {
	p.host.Log.Error("the gateway accepts no connections until it is started again", "error", cause)
	if isSupervised() {
		p.host.Kill() // systemd restarts the service only when this process has gone
	}
	p.host.Stop()
	<-p.finished
	for unsent = append(unsent, p.host.Gateway.TakeRecords()...); len(unsent) > 0; unsent = p.host.Gateway.TakeRecords() {
		for i := range unsent {
			line, _ := json.Marshal(&unsent[i]) // a record always marshals
			p.host.Log.Error("the usage file may lack a record", "record", string(line))
		}
	}
	return cause
}
