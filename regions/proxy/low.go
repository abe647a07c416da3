package proxy

import "github.com/rhumb-lb/rhumb/internal/core"

// Queued returns, per model, the number of queued requests and how many of them have low priority.
func (p *Proxy) Queued() (all, low map[core.ModelName]int) { return p.admission.Queued() }
