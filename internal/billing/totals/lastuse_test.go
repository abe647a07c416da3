package totals

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestLastUseReadsNoSheetAgainForAnotherKey(t *testing.T) {
	g := newGateway(t)
	for range 5 {
		g.time = g.time.AddDate(0, 0, 1)
		g.Add(g.record())
		g.serveCallers(10)
		must(t, g.Maintain())
	}
	g.LastUse([]string{"unused"})
	if got, want := g.LastUse([]string{"k", "new"}), []string{g.time.Format(time.DateOnly), ""}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if len(g.lastUse.days) != 2 {
		t.Errorf("keeps %d days, want those of one key and one issuer", len(g.lastUse.days))
	}
	created := 0
	allocs := testing.AllocsPerRun(10, func() {
		created++
		g.LastUse([]string{fmt.Sprint("key-", created)})
	})
	if allocs > 10 {
		t.Errorf("a new key takes %v allocations, so sheets are read again", allocs)
	}
}
