package inventory

import (
	"context"
	"net/http"
	"net/netip"

	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// inspectNIM completes s with the engine inside a NIM, or with the further names of an embedding NIM.
func (inv *Inventory) inspectNIM(ctx context.Context, at netip.AddrPort, s Server, list *engine.List) (Server, error) {
	page, err := inv.get(ctx, at, s.Engine.Metrics.Path)
	if responseStatus(err) == 0 {
		return Server{}, err
	}
	health := s.Engine.HealthPath
	s.Engine = engine.NIMOf(page, list.Engine)
	s.Engine.HealthPath = health
	if isLLM := s.Engine.Name != engine.NIM || s.Engine.Metrics.AreOn(page); isLLM {
		return s, nil
	}
	for _, ofOtherKind := range [...]string{"/v1/chat/completions", "/v1/ranking"} {
		_, err := inv.get(ctx, at, ofOtherKind)
		if status := responseStatus(err); status == 0 {
			return Server{}, err
		} else if status != http.StatusNotFound {
			return s, nil
		}
	}
	s.Models = engine.WithInputTypes(s.Models)
	return s, nil
}
