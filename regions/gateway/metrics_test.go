package gateway

import (
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
)

func TestTokenLabelsAreBounded(t *testing.T) {
	m := newMetrics(nil)
	for i := range maxTokenKeys + 10 {
		m.countTokens(strconv.Itoa(i), "llama", usage.Tokens{Output: 1})
	}
	m.countTokens("0", "llama", usage.Tokens{Output: 1})
	for key, want := range map[string]float64{"0": 2, otherKey: 10} {
		if got := testutil.ToFloat64(m.tokens.WithLabelValues(key, "llama", "output", "engine")); got != want {
			t.Errorf("key %s has %v tokens, want %v", key, got, want)
		}
	}
}

// onlyLlama is a Forwarder of which only Names may be called.
type onlyLlama struct{ Forwarder }

func (onlyLlama) Names() *names.Table { return names.Of("", listing.Model{Name: "llama"}) }

func TestRemovedKeysMakeRoomForTokenLabels(t *testing.T) {
	registry := prometheus.NewRegistry()
	m := New(Options{Forward: onlyLlama{}, Registry: registry}).metrics
	for i := range maxTokenKeys + 1 {
		m.countTokens(strconv.Itoa(i), "llama", usage.Tokens{Output: 1})
	}
	m.observe(routeNone, otherModel, "", 404, time.Second)
	removed := time.Unix(0, 0)
	metricseries.SweeperOf(registry).Sweep(removed)
	metricseries.SweeperOf(registry).Sweep(removed.Add(metricseries.Linger))
	if tokens, requests := testutil.CollectAndCount(m.tokens), testutil.CollectAndCount(m.requests); tokens != 3 || requests != 1 {
		t.Errorf("%d series of tokens and %d of requests are left, want the 3 and 1 that belong to no key", tokens, requests)
	}
	if label := m.tokenKey("new"); label != "new" {
		t.Errorf("a new key gets the label %s", label)
	}
}
