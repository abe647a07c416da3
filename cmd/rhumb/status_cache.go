package main

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func hasContexts(m *adminapi.Model) bool { return m.Caches != nil && m.Caches.ContextTokens > 0 }

func formatCacheHitRate(m *adminapi.Model) string {
	if m.CacheHitRate == nil {
		return ""
	}
	return fmt.Sprintf("%.0f%%", *m.CacheHitRate*100)
}

func formatCacheFill(m *adminapi.Model) string {
	switch {
	case m.Caches == nil:
		return ""
	case m.Caches.Fill == nil:
		return "unknown"
	case m.Caches.Unproven:
		return fmt.Sprintf("~%.0f%%", *m.Caches.Fill*100)
	default:
		return fmt.Sprintf("%.0f%%", *m.Caches.Fill*100)
	}
}

func formatHeldBack(m *adminapi.Model) string {
	mayHold := m.Caches != nil && (m.Caches.HoldsBack || m.Caches.HeldBack > 0)
	if !mayHold {
		return ""
	}
	return fmt.Sprint(m.Caches.HeldBack)
}
