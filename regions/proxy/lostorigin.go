package proxy

import (
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/tenants/outage"
)

// disconnectLostOrigins frees the slots of spilled-in requests whose region has become unreachable, if others wait for
// the model: the clients of a region that was cut off arrive here with the same requests. The requests end as they do
// when any client disconnects.
func (p *Proxy) disconnectLostOrigins(model core.ModelName, attempts []*attempt) {
	if p.local.Queue.WaitingFor(model) == 0 {
		return
	}
	for _, a := range attempts {
		origin := a.x.req.From
		if origin == "" {
			continue
		}
		socket := guard.Socket(a.x.in.Context())
		if silence := p.unacknowledged(socket); silence >= outage.Tolerated {
			p.log.Warn("closing the connection of an unreachable region to free the slots of its spilled requests",
				"from", origin, "model", model, "silence", silence)
			_ = socket.Close()
		}
	}
}
