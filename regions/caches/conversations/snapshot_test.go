package conversations

import (
	"testing"
	"time"
)

func TestSnapshotRestoresTheLedger(t *testing.T) {
	r := newRegion(Wait)
	turns := r.converse(9, 0)
	r.end(r.a, turns[:5]...)
	r.pass(10 * time.Second)
	for name, old := range map[string]*Ledger{"own turns": r.a, "turns of an earlier process": r.b} {
		next := new(Ledger)
		if err := Merge(r.now, old.AppendSnapshot(nil, r.now, 1), func(Name) *Ledger { return next }); err != nil {
			t.Fatal(err)
		}
		next.Update(r.now, Wait, onePod)
		if len(next.turns) != len(turns) {
			t.Fatalf("%s: got %d turns, want %d", name, len(next.turns), len(turns))
		}
		for i, want := range turns {
			if got := next.turns[i]; got.record != want.record || !got.since.Equal(want.since) {
				t.Errorf("%s: got %+v since %v, want %+v since %v", name, got.record, got.since, want.record, want.since)
			}
		}
		if r.arrive(next, prompt(0, 101*k, 0)).IsHeld() {
			t.Errorf("%s: a conversation has lost its place", name)
		}
		if !r.arrive(next, prompt(99, 100*k, 0)).IsHeld() {
			t.Errorf("%s: a new conversation was admitted to a full cache", name)
		}
	}
}
