package budget

import (
	"strconv"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestUnusedBudgetsAreFreed(t *testing.T) {
	var ms Models
	ms.Begin(time.Unix(0, 0), "long")
	for second := range 3600 {
		name := regions.ModelName(strconv.Itoa(second))
		ms.Begin(time.Unix(int64(second), 0), name)
		ms.End(name)
	}
	if len(ms.byModel) != 121 || ms.byModel["long"] == nil {
		t.Errorf("%d budgets are kept, want those of two minutes and of the running request", len(ms.byModel))
	}
}
