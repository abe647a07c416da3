package gateway

import (
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// checkKeyID names an operator's test requests in the log. No real key can have it.
const checkKeyID = "(check)"

// identifyCheck authenticates an operator's test request by its pass. Such a request stays in this region, takes no slot, and
// is only logged, so it counts in no error rate, bill or peak.
func (g *Gateway) identifyCheck(inbound *requestState, pass string) error {
	model, err := g.opts.Check(pass, inbound.begun)
	if err != nil {
		return unauthenticated("the operator's pass is not valid: " + err.Error())
	}
	inbound.rec.IsCheck = true
	inbound.key = &keyring.Key{ID: checkKeyID, Models: []core.ModelName{model}, Regions: []core.RegionID{g.opts.Region}}
	return nil
}
