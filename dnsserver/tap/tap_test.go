package tap

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"
)

func TestFullQueueDropsAndCounts(t *testing.T) {
	lost := 0
	tap, err := New("unix:collector", "ns1", slog.New(slog.DiscardHandler), func() { lost++ })
	if err != nil {
		t.Fatal(err)
	}
	for range queueSize + 7 { // nothing reads the queue, as while the collector is stalled
		tap.Say(time.Time{}, UDP, netip.MustParseAddr("192.0.2.1"), []byte("query"), nil)
	}
	if lost != 7 {
		t.Errorf("%d messages were counted as lost, want 7", lost)
	}
}
