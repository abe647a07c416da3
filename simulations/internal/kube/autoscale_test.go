//go:build linux

package kube

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"

	appsv1 "k8s.io/api/apps/v1"
)

// upgradeWithSlots upgrades a cluster's release with the given Helm flags, and configures eight slots per pod. The pods
// do not report their slots, and an estimate would make the number of pods depend on the machine's speed.
func (c *cluster) upgradeWithSlots(t *testing.T, flags string) {
	run(t, `helm upgrade rhumb deploy/chart --kube-context `+c.name+` -n inference --wait --reset-then-reuse-values \
		-f fleet/`+c.name+`/values.yaml --set 'agent.config.agent.models[0].slots=8' `+flags)
}

// startAutoscaler creates an HPA with the given failover target. The chart's default behavior would take half an hour to
// scale down.
func (c *cluster) startAutoscaler(t *testing.T, failover float64) {
	c.upgradeWithSlots(t, fmt.Sprintf(`--set-json 'autoscaling={"kind": "hpa", "failover": %v,
		"targets": [{"deployment": "triton-llama", "model": "llama", "minReplicas": 2, "maxReplicas": 8}],
		"behavior": {"scaleDown": {"stabilizationWindowSeconds": 15, "policies": [{"type": "Pods", "value": 2, "periodSeconds": 10}]}}}'`, failover))
	sh(t, `kubectl --context $1 -n inference wait --for condition=ScalingActive hpa/triton-llama --timeout 2m`, c.name)
}

// awaitPods waits until the cluster has the given number of inference pods, all of them ready.
func (c *cluster) awaitPods(t *testing.T, want int32) {
	t.Helper()
	began := time.Now()
	await(t, 5*time.Minute, func() error {
		var d appsv1.Deployment
		body, err := c.api.Get().AbsPath("/apis/apps/v1/namespaces/inference/deployments/triton-llama").DoRaw(t.Context())
		check(t, err)
		check(t, json.Unmarshal(body, &d))
		if *d.Spec.Replicas != want || d.Status.ReadyReplicas != want {
			return fmt.Errorf("%d of %d pods are ready, want %d", d.Status.ReadyReplicas, *d.Spec.Replicas, want)
		}
		return nil
	})
	t.Logf("%d pods are ready after %v", want, time.Since(began).Round(time.Second))
}

// rescales returns the HPA controller's reasons for its changes.
func (c *cluster) rescales(t *testing.T) string {
	return sh(t, `kubectl --context $1 -n inference get events --field-selector reason=SuccessfulRescale -o custom-columns=RESCALES:message`, c.name)
}

// testAutoscale has the HPA controller follow a surge of demand in one region.
func testAutoscale(t *testing.T, c *cluster) {
	c.startAutoscaler(t, 0)
	steady := startSteadyLoad(t)
	c.awaitPods(t, 2)
	// At 70% of 8 slots each, seven pods hold 39 requests.
	surge := startLoad(t, 48, 100, c.name+".route."+zone)
	c.awaitPods(t, 8)
	surge.finish(t, c.name)
	c.awaitPods(t, 2)
	steady.finish(t, regions...)
	t.Log(c.rescales(t))
}

// testFailover has the HPA controller of an idle region start the pods that the loss of a busy region would need.
func testFailover(t *testing.T, monitor prometheus, idle, busy, third *cluster) {
	busy.upgradeWithSlots(t, "")
	third.upgradeWithSlots(t, "") // with larger pods there, the load would be too small to be spread over three regions
	// The figure is a moving average, which an earlier step's load may still keep above what two pods cover.
	monitor.await(t, 5*time.Minute, `max(rhumb_scale_failover_pods) < 0.3`)
	idle.startAutoscaler(t, 0.2)
	idle.awaitPods(t, 2)
	awaitDaemons(t, monitor)
	// Each of the two other regions would take six requests. At 20% of 8 slots, those need four pods.
	// They are as long as the earlier steps' requests, because directors take a longer service time for slower GPUs.
	load := startLoad(t, 12, steadyTokens, busy.name+".route."+zone)
	idle.awaitPods(t, 4)
	monitor.await(t, time.Minute, `max(rhumb_director_failover_shortfall_slots) == 0`)
	load.finish(t, busy.name)
	idle.awaitPods(t, 2)
	rescales := idle.rescales(t)
	if t.Log(rescales); !strings.Contains(rescales, "New size: 4; reason: external metric rhumb_scale_failover_pods") {
		t.Error("the failover metric did not cause the scale-up")
	}
}

// testPartialDemand evaluates the demand queries of both autoscalers. One of two agents cannot be scraped at first.
func testPartialDemand(t *testing.T) {
	const render = `helm template deploy/chart -n inference -f deploy/chart/examples/keda.yaml -s templates/$2.yaml \
		--set image.repository=registry.example.com/rhumb,secrets.metrics.name=own \
		--set service=triton,autoscaling.targets[0].minReplicas=1,autoscaling.kind=$1,autoscaling.ignoreLow=$3 > $1.yaml`
	var adapter struct {
		Rules struct {
			External []struct{ SeriesQuery, MetricsQuery string }
		}
	}
	readYAML(t, "deploy/prometheus-adapter.yaml", &adapter)
	for i, ignoreLow := range []string{"false", "true"} {
		sh(t, render, "keda", "scaledobject", ignoreLow)
		var keda struct {
			Spec struct {
				Triggers [2]struct{ Metadata struct{ Query string } }
			}
		}
		readYAML(t, "keda.yaml", &keda)
		expectDemand(t, keda.Spec.Triggers[0].Metadata.Query, keda.Spec.Triggers[1].Metadata.Query)

		sh(t, render, "hpa", "hpa", ignoreLow)
		var hpa autoscalingv2.HorizontalPodAutoscaler
		readYAML(t, "hpa.yaml", &hpa)
		rule := adapter.Rules.External[i]
		series, _, _ := strings.Cut(rule.SeriesQuery, "{")
		query := func(metric int) string {
			return adapterQuery(rule.MetricsQuery, series, "inference", hpa.Spec.Metrics[metric].External.Metric.Selector.MatchLabels)
		}
		expectDemand(t, query(0), query(1))
	}
}

// expectDemand checks a query that needs all agents, and one that does not.
func expectDemand(t *testing.T, complete, partial string) {
	t.Helper()
	writeFile(t, "demand.yaml", fmt.Sprintf(`tests:
- interval: 1m
  input_series:
  - {series: 'up{%[1]s,pod="a"}', values: 1 1}
  - {series: 'up{%[1]s,pod="b"}', values: 0 1}
  - {series: 'rhumb_scale_demand_pods{%[1]s,pod="a",model="llama"}', values: 3 3}
  - {series: 'rhumb_scale_demand_pods{%[1]s,pod="b",model="llama"}', values: _ 2}
  - {series: 'rhumb_scale_low_pods{%[1]s,pod="a",model="llama"}', values: 0 0}
  - {series: 'rhumb_scale_low_pods{%[1]s,pod="b",model="llama"}', values: _ 0}
  promql_expr_test:
  - {expr: %[2]q, eval_time: 0m, exp_samples: []}
  - {expr: %[3]q, eval_time: 0m, exp_samples: [{labels: "{}", value: 3}]}
  - {expr: %[2]q, eval_time: 1m, exp_samples: [{labels: "{}", value: 5}]}
  - {expr: %[3]q, eval_time: 1m, exp_samples: [{labels: "{}", value: 5}]}
`, `job="rhumb-agent",namespace="inference"`, "sum("+complete+")", "sum("+partial+")"))
	sh(t, "promtool test rules demand.yaml")
}
