package access

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/operator"
)

func TestDelivery(t *testing.T) {
	agent := func(name, changes string, live bool) operator.AgentCoverage {
		region, _, _ := strings.Cut(name, "/")
		return operator.AgentCoverage{Agent: name, Region: region, Changes: changes, Live: live}
	}
	away, mute := agent("ap/a", "before", false), agent("sa/a", "", true)
	d := NewDelivery(operator.Coverage{Changes: "mine", Agents: []operator.AgentCoverage{away, agent("eu/a", "mine", true)}})
	// Another operator's change follows before all agents have reported.
	d.update(operator.Coverage{Changes: "later", Agents: []operator.AgentCoverage{
		away, agent("eu/a", "latest", true), agent("eu/b", "later", true), mute, agent("us/a", "mine", true), agent("us/b", "before", true),
	}})
	for _, want := range []string{"applied in eu, us/a\n", "pending in sa, us/b\n", "on returning: ap"} {
		if !strings.Contains(d.String(), want) || d.Complete {
			t.Errorf("want %q in an incomplete delivery:\n%s", want, d)
		}
	}
}

func TestExpiredRegionFailsTheCommand(t *testing.T) {
	d := NewDelivery(operator.Coverage{Changes: "new", Agents: []operator.AgentCoverage{
		{Agent: "us/1", Region: "us", Live: true, Changes: "new"},
		{Agent: "eu/1", Region: "eu", Expired: true, Changes: "old"},
	}})
	if err := d.Err(); err == nil || !strings.Contains(err.Error(), "eu keeps its earlier keys") || !strings.Contains(d.String(), "not applied in eu") {
		t.Errorf("%v; %v", d, err)
	}
}
