package scorecard

import "github.com/rhumb-lb/rhumb/regions/placement/place/placetest"

// arriveForwarded makes the attempt's request one that another region has sent to wait in this region's queue.
func (a *attempt) arriveForwarded() {
	places := a.gateway.places
	places.Spill = placetest.NoTargets{} // only the simulated region has the model
	a.search.Places = &places
	a.request.From = "elsewhere"
	a.search.GrantTurn(a.arrived, 0)
}
