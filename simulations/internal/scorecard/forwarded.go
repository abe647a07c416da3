package scorecard

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/remotequeue"
)

// arriveForwarded makes the attempt's request one that another region has sent to wait in this region's queue.
func (a *attempt) arriveForwarded() {
	places := a.gateway.places
	places.Spill = lackingRegions{}
	a.search.Places = &places
	a.request.From = "elsewhere"
	a.search.GrantTurn(a.arrived, 0)
}

// lackingRegions is the rest of a fleet in which only the simulated region has the model.
type lackingRegions struct{}

func (lackingRegions) Spill(time.Time, regions.Request, bool) (place.SpillLease, bool) {
	return nil, false
}

func (lackingRegions) Forward(time.Time, regions.Request) (*remotequeue.Lease, bool) {
	return nil, false
}

func (lackingRegions) Knows(regions.ModelName) bool              { return true }
func (lackingRegions) Expects(time.Time, regions.Request) bool   { return false }
func (lackingRegions) HasRoom(time.Time, regions.Request) bool   { return false }
func (lackingRegions) HasTarget(time.Time, regions.Request) bool { return false }
