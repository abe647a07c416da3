package discovery_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// TestUnion checks deduplication by address and name. Pods are written as
// "name@port".
func TestUnion(t *testing.T) {
	var log bytes.Buffer
	registry := prometheus.NewRegistry()
	u := discovery.NewUnion(2, slog.New(slog.NewTextHandler(&log, nil)), discovery.NewMetrics(registry))
	for _, step := range []struct {
		source   int
		set      string
		want     string
		complete bool
		logged   int // so far
		twins    int
	}{
		{1, "a@1 b@2", "a@1 b@2", false, 0, 0},
		{0, "c@3", "c@3 a@1 b@2", true, 0, 0},
		{0, "c@1", "c@1 b@2", true, 1, 1},             // same address: the first source wins
		{0, "c@1", "c@1 b@2", true, 1, 1},             // logged only once
		{0, "b@4", "b@4 a@1", true, 2, 1},             // one name for two servers
		{1, "a@4 b@1", "b@4", true, 4, 2},             // crossed
		{0, "", "a@4 b@1", true, 4, 0},                // an ignored pod is used once its duplicate is gone
		{0, "b@4", "b@4", true, 6, 2},                 // and logged again if the duplicate returns
		{1, "d@4 d@5 e@6", "b@4 d@5 e@6", true, 7, 1}, // another of that name is none of these
		{1, "n/p@2", "b@4 n/p@2", true, 7, 0},
		{0, "n/p@2", "n/p@2", true, 8, 1},         // two Services with one port of a Kubernetes pod
		{0, "n/p@1", "n/p@1 n/p:2@2", true, 8, 0}, // and with two
		{0, "", "n/p:2@2", true, 8, 0},            // the second server keeps its name
	} {
		var set []core.Pod
		for _, f := range strings.Fields(step.set) {
			name, port, _ := strings.Cut(f, "@")
			set = append(set, core.Pod{ID: core.PodID(name), HTTP: netip.MustParseAddrPort("192.0.2.1:" + port)})
		}
		u.Set(step.source, set)
		var got []string
		for _, p := range u.Pods() {
			got = append(got, string(p.ID)+"@"+strings.TrimPrefix(p.HTTP.String(), "192.0.2.1:"))
		}
		if g := strings.Join(got, " "); g != step.want || u.Complete() != step.complete {
			t.Errorf("source %d finds %q: all are %q, complete %v; want %q", step.source, step.set, g, u.Complete(), step.want)
		}
		if n := strings.Count(log.String(), "level=WARN"); n != step.logged {
			t.Errorf("source %d finds %q: %d warnings so far, want %d:\n%s", step.source, step.set, n, step.logged, log.String())
		}
		const head = "# HELP rhumb_discovery_twins Pods ignored because an earlier discovery source has the same address or name.\n# TYPE rhumb_discovery_twins gauge\n"
		if err := testutil.GatherAndCompare(registry, strings.NewReader(fmt.Sprintf("%srhumb_discovery_twins %d\n", head, step.twins)), "rhumb_discovery_twins"); err != nil {
			t.Error(err)
		}
	}
}
