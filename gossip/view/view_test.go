package view_test

import (
	"hash/fnv"
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/view"
	"github.com/rhumb-lb/rhumb/internal/access/override"
)

func TestView(t *testing.T) {
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	drain := override.Override{Do: override.Drain, Region: "eu", Owner: "ann", At: override.Next(now, 0), Expires: now.Add(time.Hour)}
	old := drain
	old.At, old.Expires = override.Next(now.Add(-1000*time.Hour), 0), now.Add(-999*time.Hour)
	knows := []view.Known{{"b", view.Alive, 420 * time.Millisecond}, {"c", view.Dead, -time.Millisecond}}
	a := view.Of(knows, []override.Override{drain}, now)
	if got := view.Read(a, []string{"b", "c", "d"}); !reflect.DeepEqual(got, knows) {
		t.Errorf("read %v, want %v", got, knows)
	}
	for _, c := range []struct {
		name   string
		knows  []view.Known
		orders []override.Override
		agree  bool
	}{
		{"the same", []view.Known{{"a", view.Alive, 0}}, []override.Override{drain}, true},
		{"dead members are left out", []view.Known{{"a", view.Alive, 0}, {"d", view.Left, 0}}, []override.Override{drain}, true},
		{"nor are orders of the past", []view.Known{{"a", view.Alive, 0}}, []override.Override{old, drain}, true},
		{"it does not see the other", nil, []override.Override{drain}, false},
		{"it sees one more", []view.Known{{"a", view.Alive, 0}, {"c", view.Alive, 0}}, []override.Override{drain}, false},
		{"it knows no order", []view.Known{{"a", view.Alive, 0}}, nil, false},
	} {
		if got := view.Agree("a", a, "b", view.Of(c.knows, c.orders, now)); got != c.agree {
			t.Errorf("%s: agree is %v", c.name, got)
		}
	}
}

// Earlier releases take a retirement for a pin. Another hash would make every one of them seem to disagree.
func TestRetirementHashesAsAPin(t *testing.T) {
	now := time.Unix(0, 0)
	o := override.Override{Do: override.Pin, Model: "llama", Region: override.Retired, Owner: "alice", At: 7, Expires: now.Add(time.Hour)}
	want := fnv.New64a()
	_, _ = want.Write([]byte("alice 7 pin llama retired-model\n"))
	if got := view.Of(nil, []override.Override{o}, now).GetOrders(); got != want.Sum64() {
		t.Errorf("hash %x, want %x", got, want.Sum64())
	}
}
