package uplink

import (
	"net/netip"
	"testing"
	"time"
)

func TestRejectionsOfOneAddressAreLoggedRarely(t *testing.T) {
	var r rejections
	start := time.Unix(1e9, 0)
	expired := netip.MustParseAddr("192.0.2.1")
	lines, counted := 0, 0
	for second := range 3601 {
		if unlogged, isDue := r.note(start.Add(time.Duration(second)*time.Second), expired); isDue {
			lines++
			counted += 1 + unlogged
		}
	}
	if lines != 7 || counted != 3601 {
		t.Errorf("an hour gave %d lines that count %d rejections, want 7 and 3601", lines, counted)
	}
	if _, isDue := r.note(start.Add(time.Hour), expired.Next()); !isDue {
		t.Error("the first rejection of another address was not logged")
	}
}

func TestRejectionsOfManyAddressesAreBounded(t *testing.T) {
	var r rejections
	from := netip.MustParseAddr("10.0.0.0")
	lines := 0
	for range 3 * maxRejectedAddresses {
		from = from.Next()
		if _, isDue := r.note(time.Unix(1e9, 0), from); isDue {
			lines++
		}
	}
	if want := maxRejectedAddresses + 1; lines != want || len(r.byAddr) != want {
		t.Errorf("got %d lines and %d entries, want %d", lines, len(r.byAddr), want)
	}
}
