package proxy

import "github.com/rhumb-lb/rhumb/regions"

// count changes the number of places that the request holds or waits for, by which the queue shares the model.
func (x *exchange) count(by int) {
	if x.fleet == nil { // a relayed request uses no place of this gateway
		x.proxy.admission.Count(x.proxy.opts.Now(), &x.req, by)
	}
}

// EachKey calls visit for each key that has requests for a model, once for each priority and in no particular order.
// running includes requests that were sent to another region. visit must be quick, and must not call the Proxy.
func (p *Proxy) EachKey(visit func(model regions.ModelName, key string, running, waiting int)) {
	p.admission.EachKey(visit)
}
