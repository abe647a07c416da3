package proxy

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/guard"
)

// originLostAfter is how long another region may leave a response unacknowledged while its slot is needed. By then the
// clients of a region that was cut off are arriving here, with the same requests.
const originLostAfter = 3 * time.Second

// disconnectLostOrigins frees the slots of spilled-in requests whose region has become unreachable, if others wait for
// the model. The requests end as they do when any client disconnects.
func (p *Proxy) disconnectLostOrigins(model regions.ModelName, attempts []*attempt) {
	if p.WaitingFor(model) == 0 {
		return
	}
	for _, a := range attempts {
		origin := a.x.req.From
		if origin == "" {
			continue
		}
		socket := guard.Socket(a.x.in.Context())
		if silence := p.unacknowledged(socket); silence >= originLostAfter {
			p.log.Warn("closing the connection of an unreachable region to free the slots of its spilled requests",
				"from", origin, "model", model, "silence", silence)
			_ = socket.Close()
		}
	}
}
