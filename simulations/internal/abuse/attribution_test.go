package abuse

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
)

// failureMetrics lists the metrics that count pod failures, retries and spillover, each with
// its harmless label values. All other series must be 0.
var failureMetrics = map[string][]string{
	"rhumb_pool_requests_total":        {`end="served"`, `end="client-gone"`},
	"rhumb_pool_ejections_total":       nil,
	"rhumb_pool_double_releases_total": nil,
	"rhumb_proxy_requests_total":       {`end="served"`, `end="client-gone"`},
	"rhumb_proxy_replays_total":        nil,
	"rhumb_proxy_resumes_total":        nil,
	"rhumb_proxy_spilled_total":        nil,
	// Agent only. One late probe on a busy machine is harmless.
	"rhumb_probe_sights_total":        {`sight="ready"`, `sight="served"`, `sight="timeout"`},
	"rhumb_probe_state_changes_total": {`state="ready"`},
}

// podFailures returns the failure series that are not zero.
func podFailures(metrics string) (all []string) {
	for line := range strings.Lines(metrics) {
		series, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, labels, _ := strings.Cut(series, "{")
		good, counts := failureMetrics[name]
		for _, label := range good {
			counts = counts && !strings.Contains(labels, label)
		}
		if n, err := strconv.ParseFloat(value, 64); counts && (err != nil || n != 0) {
			all = append(all, line)
		}
	}
	return all
}

// metric returns the sum of a metric's series.
func (v *victim) metric(name string) (sum float64) {
	for line := range strings.Lines(v.metrics()) {
		series, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if of, _, _ := strings.Cut(series, "{"); of == name {
			n, _ := strconv.ParseFloat(value, 64)
			sum += n
		}
	}
	return sum
}

// checkNoPodFailures checks that the pod has no recorded failure and still serves, and that no
// request was retried.
func (v *victim) checkNoPodFailures() {
	v.t.Helper()
	if all := podFailures(v.metrics()); len(all) > 0 {
		v.t.Errorf("client errors were counted as pod failures or retried:\n%s", strings.Join(all, ""))
	}
	if status, _ := v.exchange(post+"Content-Length: 6\r\n\r\n\"fine\"", false); status != http.StatusOK {
		v.t.Errorf("request after the attack returned %d", status)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.seen) > 0 {
		v.t.Errorf("%d failures recorded for a healthy pod, first %v", len(v.seen), v.seen[0])
	}
}

// retryHeaders are headers with which a client might try to trigger a retry, spillover or a pod
// failure.
var retryHeaders = []string{
	"Idempotency-Key: x", "X-Idempotency-Key: x", "Retry-After: 0", "X-Envoy-Retry-On: 5xx,reset", "X-Envoy-Max-Retries: 9",
	"X-Retry: 9", "X-Retries: 9", "Grpc-Retry-Pushback-Ms: 0", "Rhumb-Not-Started: true", "Rhumb-Resumed: 1", "Rhumb-Region: elsewhere",
	"Rhumb-Reason: pod-lost", "Rhumb-Max-Wait: 5s", "Rhumb-Priority: high", "Early-Data: 1",
}

// TestPodFailureAttribution checks that a pod that drops connections is blamed, which shows that
// [victim.blameless] can fail. It also checks that no header makes the gateway retry a
// request other than a stateless generation.
func TestPodFailureAttribution(t *testing.T) {
	for _, headers := range append(retryHeaders, strings.Join(retryHeaders, "\r\n")) {
		v := attack(t, nil)
		for _, body := range []string{"Content-Length: 3\r\n\r\ndie", "Content-Length: 0\r\n\r\n"} {
			v.pod.dies.Store(true)
			before := v.pod.received.Load()
			c := v.dial()
			_, _ = fmt.Fprintf(c, "POST /v2/models/llama/infer HTTP/1.1\r\nHost: h\r\nConnection: close\r\n%s\r\n%s", headers, body)
			answer, _ := io.ReadAll(c)
			_ = c.Close()
			if n := v.pod.received.Load() - before; n != 1 || !strings.HasPrefix(string(answer), fmt.Sprintf("HTTP/1.1 %d ", http.StatusBadGateway)) {
				t.Errorf("%q: pod received the request %d times, response %.40q", headers, n, answer)
			}
			v.pod.dies.Store(false)
			eventually(t, func() bool {
				status, _ := v.exchange(post+"Content-Length: 6\r\n\r\n\"fine\"", false)
				return status == http.StatusOK
			}, "the pod serves again")
		}
		if all := strings.Join(podFailures(v.metrics()), ""); !strings.Contains(all, "rhumb_proxy_requests_total") || !strings.Contains(all, "rhumb_pool_requests_total") ||
			v.agent != nil && (!strings.Contains(all, "rhumb_probe_sights_total") || !strings.Contains(all, "rhumb_probe_state_changes_total")) {
			t.Errorf("unexpected failure metrics for a pod that drops connections:\n%s", all)
		}
	}
}
