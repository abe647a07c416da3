package handover

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/overlap"
)

// succeed follows the previous process's calls. It stops this process if that one exits before handing over, and that one
// if this is stopped afterwards.
func (p *Process) succeed(ctx context.Context) {
	p.previous.start(func(call string, body []byte) (any, error) { return p.answerPrevious(ctx, call, body) })
	p.previous.tasks.Go(func() {
		began := time.Now()
		<-p.previous.done
		p.noteHandover()
		if !p.hasAllRecords.Load() {
			p.host.Gateway.NoteLostRecords(began)
		}
	})
	p.previous.tasks.Go(func() {
		select {
		case <-p.previous.done:
		case <-ctx.Done():
		}
		if isClosed(p.turn) {
			_ = p.previous.call(context.WithoutCancel(ctx), callStop, nil, nil) // it may have exited
			return
		}
		_ = p.previous.conn.Close()
		p.host.Stop()
	})
}

// noteHandover is called for each update from the previous process, and at its exit. After callAccept, that process tells
// systemd of this one before it does either.
func (p *Process) noteHandover() {
	if isClosed(p.turn) {
		p.becomingMain.Do(func() { close(p.main) })
	}
}

func (p *Process) answerPrevious(ctx context.Context, call string, body []byte) (result any, err error) {
	switch call {
	case callVersion:
		result = p.host.Version
	case callUpdate:
		p.noteHandover()
		var u overlap.Update
		if err := json.Unmarshal(body, &u); err != nil {
			return nil, err
		}
		p.host.Gateway.Merge(&u)
		result = p.host.Gateway.Report(false)
	case callAcquire:
		err = p.host.Gateway.Acquire()
	case callReload:
		err = p.host.Reload(ctx)
	case callGoodbye:
		p.hasAllRecords.Store(true)
	case callAccept:
		p.enter(serving, p.previous)
		close(p.turn)
		p.host.Announce()
	default:
		err = fmt.Errorf("unknown call %q", call)
	}
	return result, err
}

// awaitPrevious waits for the last records of the previous process, if there is one.
func (p *Process) awaitPrevious() error {
	if p.previous == nil {
		return nil
	}
	defer p.previous.close()
	if p.previous.endsWithin(time.Second) {
		return nil
	}
	p.host.Log.Warn("waiting for the requests of the previous process, to record their usage", "pid", p.previous.pid)
	if !p.previous.endsWithin(p.host.Gateway.Activity().Limit + replyTimeout) {
		return fmt.Errorf("the usage of the last requests in process %d is missing, because it has not exited", p.previous.pid)
	}
	return nil
}
