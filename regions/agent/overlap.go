package agent

import (
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/overlap"
)

// Overlap returns the means by which rhumb restart replaces a standalone agent.
func (a *Agent) Overlap() overlap.Gateway { return &a.overlap }

// overlapping implements [overlap.Gateway]. The two processes share counts, loads and prompt hashes as two agents of a region do.
type overlapping struct {
	agent        *Agent
	beforeClose  func() error
	retired      atomic.Bool
	caches       *cacheCopier
	cacheWarning sync.Once

	mu      sync.Mutex
	replies map[string][]quota.Message // for the next report, by ledger
}

// attach connects o to an agent whose pool exists.
func (o *overlapping) attach(a *Agent) {
	o.agent = a
	o.caches = newCacheCopier(&a.local.Prefixes, a.pool, a.opts.Now)
	o.replies = map[string][]quota.Message{}
}

func (o *overlapping) ledgers() map[string]*quota.Ledger {
	return map[string]*quota.Ledger{"day": o.agent.counts.Ledger, "month": o.agent.counts.Months}
}

func (o *overlapping) Acquire() error {
	a := o.agent
	a.files.mu.Lock()
	defer a.files.mu.Unlock()
	a.stopWritersLocked()
	a.counts.Load()
	if a.records.file != nil {
		if err := a.records.file.Acquire(); err != nil {
			return err
		}
	}
	a.startWritersLocked()
	return nil
}

func (o *overlapping) Release() error {
	a := o.agent
	a.files.mu.Lock()
	defer a.files.mu.Unlock()
	a.stopWritersLocked()
	if a.records.file == nil {
		return nil
	}
	return a.records.file.Release()
}

func (o *overlapping) Report(whole bool) overlap.Update {
	a, now := o.agent, o.agent.opts.Now()
	u := overlap.Update{Agent: a.opts.Gossip.Name, Counts: map[string]overlap.Counts{}, Serving: map[core.ModelName]int{}}
	u.CacheChanges = o.caches.Changes()
	for _, m := range a.health.Load().models {
		if m.Pods.Taking() > 0 && m.AliasOf == "" {
			u.Serving[m.Name] = m.Pods.Taking()
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, ledger := range o.ledgers() {
		counts := overlap.Counts{Messages: append(o.replies[name], ledger.Report(now)...)}
		if whole {
			counts.Lasting = ledger.Daily(now)
		}
		u.Counts[name] = counts
	}
	clear(o.replies)
	return u
}

func (o *overlapping) CacheSnapshot() iter.Seq[[]byte] { return o.caches.Snapshot() }

func (o *overlapping) TakeRecords() []usage.Record {
	if o.agent.records.file == nil {
		return nil
	}
	return o.agent.records.file.TakeHeld()
}

func (o *overlapping) Merge(u *overlap.Update) {
	a, now := o.agent, o.agent.opts.Now()
	for i := range u.Records {
		a.records.add(&u.Records[i])
	}
	if err := errors.Join(o.caches.Merge(u.CachePart), o.caches.Merge(u.CacheChanges)); err != nil {
		o.cacheWarning.Do(func() {
			a.log.Warn("failed to decode prompt hashes from the other process; conversations may change pods", "error", err)
		})
	}
	const peer = "previous process"
	if len(u.Loads) > 0 {
		a.pool.SetPeers(now, peer, u.Loads)
	} else {
		a.pool.ForgetPeer(peer)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, ledger := range o.ledgers() {
		ledger.Restore(now, u.Counts[name].Lasting)
		for _, m := range u.Counts[name].Messages {
			// A message is refused only if the clock jumps, and the ledger then asks for it again.
			if reply, _ := ledger.Receive(now, u.Agent, &m); reply != nil {
				o.replies[name] = append(o.replies[name], *reply)
			}
		}
	}
}

func (o *overlapping) NoteLostRecords(since time.Time) { o.agent.records.noteLost(since) }

func (o *overlapping) Retire() {
	o.retired.Store(true)
	o.agent.guard.LeaveAll(0)
}

func (o *overlapping) Activity() overlap.Activity {
	a, timeouts := o.agent, o.agent.shutdown.Load()
	return overlap.Activity{
		Requests: int(a.records.running.Load()), Connections: a.guard.Connections(),
		Loads: a.pool.Loads(), Limit: timeouts.linger + timeouts.grace,
	}
}

func (o *overlapping) BeforeClose(f func() error) { o.beforeClose = f }
