package retry

import (
	"strconv"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

func TestUnusedBudgetsAreFreed(t *testing.T) {
	var ms Budgets
	ms.begin(time.Unix(0, 0), "long", sender.Agent)
	for second := range 3600 {
		name := core.ModelName(strconv.Itoa(second))
		ms.begin(time.Unix(int64(second), 0), name, sender.Agent)
		ms.End(name)
	}
	if len(ms.byModel) != 121 || ms.byModel["long"] == nil {
		t.Errorf("%d budgets are kept, want those of two minutes and of the running request", len(ms.byModel))
	}
}
