package wire

import "github.com/rhumb-lb/rhumb/regions"

func encodeAccess(a regions.Access) *Access {
	if a == (regions.Access{}) {
		return nil
	}
	return &Access{Changes: a.Changes, Keys: a.Keys, Routes: a.Routes, Open: a.Open, Unusable: a.Unusable, Unsaved: a.Unsaved, Audiences: a.Audiences}
}

func decodeAccess(m *Access) regions.Access {
	return regions.Access{
		Changes: m.GetChanges(), Keys: m.GetKeys(), Routes: m.GetRoutes(), Open: m.GetOpen(), Unusable: m.GetUnusable(), Unsaved: m.GetUnsaved(),
		Audiences: m.GetAudiences(),
	}
}
