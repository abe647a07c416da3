package agent

import (
	"testing"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestLowShareIsLive(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.LowShare = regions.Whole
	eu := m.start(o, pods)
	if eu.pool.UsesSpareCapacity(regions.ClassLow) {
		t.Error("low requests yield with a share of 1")
	}
	o.LowShare = 500
	if err := eu.Reload(o); err != nil || !eu.pool.UsesSpareCapacity(regions.ClassLow) {
		t.Errorf("low requests do not yield after the reload: %v", err)
	}
}
