package wire

import "github.com/rhumb-lb/rhumb/internal/core"

func encodeAccess(a core.Access) *Access {
	if a == (core.Access{}) {
		return nil
	}
	return &Access{Changes: a.Changes, Keys: a.Keys, Routes: a.Routes, Open: a.Open, Unusable: a.Unusable, Unsaved: a.Unsaved, Audiences: a.Audiences}
}

func decodeAccess(m *Access) core.Access {
	return core.Access{
		Changes: m.GetChanges(), Keys: m.GetKeys(), Routes: m.GetRoutes(), Open: m.GetOpen(), Unusable: m.GetUnusable(), Unsaved: m.GetUnsaved(),
		Audiences: m.GetAudiences(),
	}
}
