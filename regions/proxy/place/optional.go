package place

import "github.com/rhumb-lb/rhumb/regions/internal/spilling"

var (
	_ cacheComparer = spilling.Optional(nil)
	_ detourJudge   = spilling.Optional(nil)
	_ directory     = spilling.Optional(nil)
	_ peerJudge     = spilling.Optional(nil)
	_ targetChecker = spilling.Optional(nil)
)
