package quota

import (
	"testing"
	"time"
)

func TestNewMonthlyLedgerAwaitsEveryLivePeer(t *testing.T) {
	now := time.Unix(0, 0)
	fresh, near, far := NewMonthly("fresh", 1, now), NewMonthly("near", 1, now), NewMonthly("far", 1, now)
	near.Spend(now, "team", 1000)
	far.Spend(now, "team", 2000)
	// hear delivers a peer's report, and returns the function that delivers the page which that prompts.
	hear := func(name string, peer *Ledger) func() {
		ask, _ := fresh.Receive(now, name, &peer.Report(now)[0])
		return func() {
			page, _ := peer.Receive(now, "fresh", ask)
			_, _ = fresh.Receive(now, name, page)
		}
	}
	hear("near", near)()
	if fresh.isSynced {
		t.Error("the ledger is synced before all peers could report")
	}
	deliverPage := hear("far", far)
	now = now.Add(time.Second)
	hear("near", near)
	if fresh.isSynced {
		t.Error("the ledger is synced without the far peer's counts")
	}
	deliverPage()
	if spent, _ := fresh.Balance(now, "team"); !fresh.isSynced || spent != 3000 {
		t.Errorf("synced is %v with %d spent, want true with 3000", fresh.isSynced, spent)
	}
}
