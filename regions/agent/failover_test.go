package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestFailoverPodsMetric(t *testing.T) {
	inVirtualTime(t, checkFailoverPodsMetric)
}

func checkFailoverPodsMetric(m *members) {
	const name = "rhumb_scale_failover_pods"
	t := m.t
	o, pods := m.options("us-east", "llama")
	s := m.start(o, pods)
	absent := func() bool { return testutil.GatherAndCompare(o.Registry, strings.NewReader(""), name) == nil }

	row := core.SpillRow{Source: "us-east", Model: "llama", Lifetime: time.Minute, Table: 1}
	m.sends(s, row)
	s.waitForDemand(inUse)
	if !absent() {
		t.Error("the metric has a value although the director sent no figure")
	}

	row.Table, row.Failover, row.HasFailover = 2, core.Slots(2*podSlots+podSlots/2), true
	m.sends(s, row)
	rhumbtest.Eventually(t, testTimeout, func() bool {
		families, _ := o.Registry.Gather() // a failure leaves the metric out
		for _, f := range families {
			if f.GetName() == name {
				return f.GetMetric()[0].GetGauge().GetValue() == 2.5
			}
		}
		return false
	}, "the metric is 2.5 pods")

	<-time.After(row.Lifetime)
	rhumbtest.Eventually(t, testTimeout, func() bool { return len(demands(t, o.Registry)) == 1 && absent() }, "the metric expires without directors")
}
