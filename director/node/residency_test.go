package node

import (
	"maps"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestAgentsLearnWhichNamesAreBound(t *testing.T) {
	unbound := director.Host{Label: "@", CNAMEs: []string{"llm.other.test"}}
	bound := director.Host{Label: "chat-eu", Model: "llama", Only: []core.RegionID{"eu-west"}, Geographies: []string{"eu"}, CNAMEs: []string{"eu.other.test"}}
	listed := map[string]core.Residency{
		"z.test": "", "llm.other.test": "", "mistral.z.test": "", "chat-eu.z.test": "eu;@eu-west", "eu.other.test": "eu;@eu-west",
	}
	hidden := maps.Clone(listed)
	delete(hidden, "mistral.z.test")
	for name, c := range map[string]struct {
		hosts  []director.Host
		static map[string]string
		want   map[string]core.Residency
	}{
		"no bound name":           {hosts: []director.Host{unbound}},
		"bound name":              {hosts: []director.Host{unbound, bound}, want: listed},
		"CNAME at a model's name": {hosts: []director.Host{unbound, bound}, static: map[string]string{"mistral": "CNAME"}, want: hidden},
	} {
		r := three(t, c.hosts...)
		r.set.static = c.static
		r.after(time.Second)
		got, err := wire.DecodeBoundHosts(wire.EncodeBoundHosts(r.state.Load().boundHosts("z.test")))
		if err != nil || !maps.Equal(got.Hosts, c.want) {
			t.Errorf("%s: got %#v, %v", name, got, err)
		}
	}
}
