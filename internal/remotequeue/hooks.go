package remotequeue

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/names"
)

// Packages spill and place set these hooks when they are initialized. As methods there, a release would freeze them.
var (
	// Attach gives a new *spill.Spiller the fleet's names, and returns its Forwarder. table must not block.
	Attach func(spiller any, table func() *names.Table) Forwarder
	// GrantTurn lets the request of a *place.Search, which is from another region, wait in the queue. It has already waited
	// for the given time elsewhere.
	GrantTurn func(search any, now time.Time, waited time.Duration)
)
