package agent

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestBoundHostsOfAllLiveDirectorsApply(t *testing.T) {
	var b boundHosts
	if _, known := b.get(); known {
		t.Error("hosts are known before any director has listed them")
	}
	for i, step := range []struct {
		director    string
		at          time.Duration
		bound, want core.Residency
	}{
		{"ns1", 0, "eu", "eu"},
		{"ns2", time.Second, "", "eu"},
		{"ns2", 2 * time.Second, "de", "eu;de"},
		{"ns2", time.Hour, "de", "de"},
		{"retired", time.Minute, "us", "de"},
		{"ns2", 2 * time.Hour, "", ""},
	} {
		b.add(step.director, hostList{wire.BoundHosts{Hosts: map[string]core.Residency{"chat.test": step.bound}}, time.Unix(0, 0).Add(step.at)}, "berlin", nil)
		if hosts, known := b.get(); !known || hosts["chat.test"] != step.want {
			t.Errorf("step %d: got %v, want %q", i, hosts, step.want)
		}
	}
}

func TestUnlistedHostIsBoundLikeEveryNameThatLeadsHere(t *testing.T) {
	hosts := map[string]core.Residency{"chat.test": "", "eu.test": "eu", "also.eu.test": "eu", "near.test": "@berlin,@bern"}
	for _, c := range []struct {
		region      core.RegionID
		geographies []string
		want        core.Residency
	}{
		{"berlin", []string{"de", "eu"}, "@berlin,@bern;eu"},
		{"paris", []string{"eu"}, "eu"},
		{"bern", nil, "@berlin,@bern"},
		{"ohio", []string{"us"}, ""},
	} {
		var b boundHosts
		b.add("ns1", hostList{BoundHosts: wire.BoundHosts{Hosts: hosts}}, c.region, c.geographies)
		if got, _ := b.get(); got[core.UnlistedHost] != c.want || got["near.test"] != hosts["near.test"] {
			t.Errorf("%s: got %v, want %q", c.region, got, string(c.want))
		}
	}
}
