//go:build linux

package kube

import (
	"maps"
	"strings"
	"testing"
	"time"
)

// TestGitGrowth starts one cluster with the issuer, and grows it into the guide's fleet by one commit, under load.
func TestGitGrowth(t *testing.T) {
	f := startGitFleet(t, regions)
	first, fleet := f.clusters[regions[0]], maps.Clone(f.values)
	for _, value := range []string{"zone", "regions", "directors"} {
		delete(f.values, value)
	}
	f.commit(t, first.name)
	check(t, f.apps[first.name].awaitHealthy(t.Context()))
	sh(t, `ip route add 10.96.0.0/16 via $1 table 100`, first.node)
	// The chart admits only pods to the plain port, and the test's client is none.
	sh(t, `kubectl --context $1 create -f - <<< '{"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "client"},
		"spec": {"podSelector": {}, "ingress": [{"ports": [{"port": 8000}]}]}}'`, first.name)
	inside := echoClient{
		address: sh(t, `kubectl --context $1 get service triton-inference -o jsonpath='{.spec.clusterIP}:8000'`, first.name),
		key:     strings.TrimSpace(sh(t, `cat $1/api.token`, keys)),
	}
	await(t, time.Minute, echoClient{inside.address, probeKey}.complete)

	l := inside.startCompletions(t)
	f.values = fleet
	f.install(t)
	sh(t, `kubectl config use-context $1`, first.name)
	awaitOldAgents(t)
	l.finish(t, "local")
	f.served = int64(l.served["local"])
	f.testBill(t)
	f.awaitStatus(t, false, "warning|critical")
}
