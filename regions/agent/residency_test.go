package agent

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestBoundHostsOfAllLiveDirectorsApply(t *testing.T) {
	var b boundHosts
	if _, known := b.get(); known {
		t.Error("hosts are known before any director has listed them")
	}
	for i, step := range []struct {
		director    string
		at          time.Duration
		bound, want regions.Residency
	}{
		{"ns1", 0, "eu", "eu"},
		{"ns2", time.Second, "", "eu"},
		{"ns2", 2 * time.Second, "de", "eu;de"},
		{"ns2", time.Hour, "de", "de"},
		{"retired", time.Minute, "us", "de"},
		{"ns2", 2 * time.Hour, "", ""},
	} {
		b.add(step.director, hostList{map[string]regions.Residency{"chat.test": step.bound}, time.Unix(0, 0).Add(step.at)})
		if hosts, known := b.get(); !known || hosts["chat.test"] != step.want {
			t.Errorf("step %d: got %v, want %q", i, hosts, step.want)
		}
	}
}
