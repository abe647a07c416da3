package agent

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestLowShareIsLive(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.LowShare = core.Whole
	eu := m.start(o, pods)
	if eu.pool.UsesSpareCapacity(core.ClassLow) {
		t.Error("low requests yield with a share of 1")
	}
	o.LowShare = 500
	if err := eu.Reload(o); err != nil || !eu.pool.UsesSpareCapacity(core.ClassLow) {
		t.Errorf("low requests do not yield after the reload: %v", err)
	}
}
