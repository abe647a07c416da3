package proxy

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// addToFairShare counts one more place that the request holds or waits for.
func (x *exchange) addToFairShare() { x.changeFairShare(1) }

// removeFromFairShare undoes addToFairShare.
func (x *exchange) removeFromFairShare() { x.changeFairShare(-1) }

// changeFairShare changes the number of places that the request holds or waits for, by which the queue shares the model.
func (x *exchange) changeFairShare(by int) {
	if x.fleet == nil { // a relayed request uses no place of this gateway
		x.proxy.local.Queue.Count(x.proxy.opts.Now(), &x.req.Request, by)
	}
}

// reportWork tells the queue how much of an attempt's time its tokens account for.
func (a *attempt) reportWork(now time.Time, out core.Outcome) {
	x := a.x
	if x.req.NoSlot || out.Took < notableWait {
		return
	}
	var generated int64
	if isCounted := out.End == core.EndServed && a == x.current && !a.resuming && !x.duplex(); isCounted {
		tokens := x.tokens()
		generated = tokens.Output
		out.PromptTokens = int(tokens.Input)
	}
	x.proxy.local.Queue.Served(now, &x.req.Request, &out, generated)
}
