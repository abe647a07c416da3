package pool_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestActivity(t *testing.T) {
	p := ready("a=llama:8")
	stream := openStream(t, p, epoch)
	p.SetPeers(epoch, "two", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: 2}})
	if requests, silence := p.Activity(epoch, "a"); requests != 3 || silence < time.Hour {
		t.Errorf("before any output: %d requests, silent for %v", requests, silence)
	}
	stream.Progress().Mark()
	p.Models(at(time.Second), nil)
	if requests, silence := p.Activity(at(4*time.Second), "a"); requests != 1 || silence != 3*time.Second {
		t.Errorf("after output, and the peer's report has expired: %d requests, silent for %v", requests, silence)
	}
}
