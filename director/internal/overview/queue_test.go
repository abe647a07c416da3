package overview

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

func TestStandingQueueSuggestsNewestFirst(t *testing.T) {
	for wait, want := range map[float64]bool{2500: false, 20_000: true} {
		var f findings
		f.addPool(new(adminapi.Overview), "eu", &adminapi.Model{Name: "llama", Pods: 2, Queued: 90, Wait: wait})
		if len(f) != 1 || strings.Contains(f[0].Detail, "queue_order: newest") != want {
			t.Errorf("with a wait of %v ms: %+v", wait, f)
		}
	}
}
