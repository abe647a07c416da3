package proxy

import (
	"fmt"
	"net"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
)

// SpendBudgets uses up a model's retry budgets, as other clients would.
func (p *Proxy) SpendBudgets(model core.ModelName) {
	now := time.Now()
	for i := range 8 {
		other := retry.Tries{Budgets: &p.local.Retries, Model: model}
		other.Begin(now, &core.Request{Key: fmt.Sprint("other-", i)})
		other.Charge(now, retry.Erred)
		p.local.Retries.Error(now, model)
		p.local.Retries.Death(now, model)
		p.local.Retries.End(model)
	}
}

// SetUnacknowledged replaces what the kernel says about clients' connections.
func (p *Proxy) SetUnacknowledged(f func(net.Conn) time.Duration) {
	p.evicting.Lock()
	defer p.evicting.Unlock()
	p.unacknowledged = f
}

// Holders returns the keys that hold or wait for slots.
func (p *Proxy) Holders() (keys []string) {
	p.local.Queue.EachUser(func(_ core.ModelName, key, _ string, _, _ int) { keys = append(keys, key) })
	return keys
}
