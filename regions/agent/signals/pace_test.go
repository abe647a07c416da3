package signals

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestDescriptionsOfManyModelsArePaced(t *testing.T) {
	const models, renew = 160, 30 * time.Second
	pod := core.Pod{HTTP: netip.MustParseAddrPort("192.0.2.1:8000")}
	for i := range models {
		pod.Models = append(pod.Models, core.PodModel{Name: core.ModelName(fmt.Sprint("m", i))})
	}
	w, now := newWatch(pod), time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, m := range w.models {
		m.taking = true
	}
	w.models["m99"].used = true
	for round := range models / fewModels {
		if due := w.takeDueLocked(now, renew); len(due) != fewModels || (due[0] == "m99") != (round == 0) {
			t.Fatalf("round %d reads %v", round, due)
		}
	}
	if due := w.takeDueLocked(now.Add(renew), renew); !slices.Equal(due, []core.ModelName{"m99"}) {
		t.Errorf("after %v, %v are renewed; want only the one in use", renew, due)
	}
	if due := w.takeDueLocked(now.Add(renew*models/fewModels), renew); len(due) != fewModels {
		t.Errorf("the idle ones are not renewed: %v", due)
	}
}
