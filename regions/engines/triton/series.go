package triton

import (
	"bytes"
	"fmt"

	"github.com/prometheus/common/model"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Metric names from Triton's core/metrics.cc and its TensorRT-LLM backend.
const (
	metricGPU         = "nv_gpu_utilization"
	metricMemoryUsed  = "nv_gpu_memory_used_bytes"
	metricMemoryTotal = "nv_gpu_memory_total_bytes"
	metricBatch       = "nv_trt_llm_request_metrics"
	metricKV          = "nv_trt_llm_kv_cache_block_metrics"
	metricQueued      = "nv_inference_queue_duration_us"
	metricFailed      = "nv_inference_request_failure"
)

// counters maps each summed per-model metric to the function that accumulates
// it.
var counters = map[string]func(*ModelMetrics, float64){
	"nv_inference_pending_request_count": func(m *ModelMetrics, v float64) { m.Pending = max(m.Pending, 0) + int64(v) },
	metricQueued:                         func(m *ModelMetrics, v float64) { m.Queued += core.Micros(v) },
	"nv_inference_request_success":       func(m *ModelMetrics, v float64) { m.Served += int64(v) },
	metricFailed:                         func(m *ModelMetrics, v float64) { m.Failed += int64(v) },

	"vllm:prompt_tokens_total":                 func(m *ModelMetrics, v float64) { m.tokens().Prompt += int64(v) },
	"vllm:generation_tokens_total":             func(m *ModelMetrics, v float64) { m.tokens().Generated += int64(v) },
	"vllm:time_to_first_token_seconds_sum":     func(m *ModelMetrics, v float64) { m.tokens().TTFT += micros(v) },
	"vllm:time_to_first_token_seconds_count":   func(m *ModelMetrics, v float64) { m.tokens().FirstTokens += int64(v) },
	"vllm:time_per_output_token_seconds_sum":   func(m *ModelMetrics, v float64) { m.tokens().PerToken += micros(v) },
	"vllm:time_per_output_token_seconds_count": func(m *ModelMetrics, v float64) { m.tokens().LaterTokens += int64(v) },
}

// micros converts seconds to microseconds, capping implausible values.
func micros(seconds float64) core.Micros {
	return core.Micros(min(seconds*1e6, maxValue))
}

// known reports whether the named metric is one that DecodeMetrics uses.
func known(name string) bool {
	switch name {
	case metricGPU, metricMemoryUsed, metricMemoryTotal, metricBatch, metricKV:
		return true
	default:
		return counters[name] != nil
	}
}

// addsNothing reports whether a line is a zero that need not be parsed. Those are most lines of a server with many models,
// each of which also has a count of successes.
func addsNothing(metric string, line []byte) bool {
	return (metric == metricFailed || metric == metricQueued) && bytes.HasSuffix(line, []byte("} 0\n"))
}

// add accumulates one sample.
func (m *Metrics) add(s *model.Sample) error {
	metric, value := string(s.Metric[model.MetricNameLabel]), float64(s.Value)
	if metric == metricGPU {
		// A driver without utilization data reports a huge value or NaN.
		if value >= 0 && value <= 1 {
			m.GPUs++
			m.Utilization += value
		}
		return nil
	}
	fine := value >= 0 && value <= maxValue // false for NaN
	if metric == metricMemoryUsed || metric == metricMemoryTotal {
		sum := &m.MemoryUsed
		if metric == metricMemoryTotal {
			sum = &m.MemoryTotal
		}
		if fine {
			*sum = min(*sum+int64(value), maxSeries*maxValue)
		}
		return nil
	}
	name := core.ModelName(s.Metric["model"])
	if name == "" {
		return fmt.Errorf("%s has no model label", metric)
	}
	if metric == metricKV && s.Metric["kv_cache_block_type"] == "fraction" && !(value >= 0 && value <= 1) {
		return nil // the backend divides by zero for a cache without blocks
	}
	if !fine {
		return fmt.Errorf("%s of model %q is %v, which is out of range: want 0 to 2^50", metric, string(name), value)
	}
	of, met := m.Models[name]
	if !met {
		of.Pending = -1
	}
	switch metric {
	case metricBatch:
		of.addBatch(string(s.Metric["request_type"]), int64(value))
	case metricKV:
		of.addCache(string(s.Metric["kv_cache_block_type"]), value)
	default:
		counters[metric](&of, value)
	}
	m.Models[name] = of
	return nil
}

// addBatch accumulates an in-flight batching gauge.
func (m *ModelMetrics) addBatch(kind string, n int64) {
	if m.Batch == nil {
		m.Batch = &Batch{Waiting: -1, Active: -1, Scheduled: -1, Context: -1, Max: -1}
	}
	into := map[string]*int64{
		"waiting": &m.Batch.Waiting, "active": &m.Batch.Active, "scheduled": &m.Batch.Scheduled,
		"context": &m.Batch.Context, "max": &m.Batch.Max,
	}[kind]
	if into != nil {
		*into = max(*into, 0) + n
	}
}

// addCache accumulates a KV cache gauge.
func (m *ModelMetrics) addCache(kind string, value float64) {
	if m.KV == nil {
		m.KV = &KVCache{Fraction: -1}
	}
	switch kind {
	case "used":
		m.KV.Used += int64(value)
	case "max":
		m.KV.Max += int64(value)
	case "reused":
		m.KV.Reused += int64(value)
	case "tokens_per":
		m.KV.PerBlock = int64(value)
	case "fraction":
		m.KV.Fraction = value
	}
}

func (m *ModelMetrics) tokens() *Tokens {
	if m.Tokens == nil {
		m.Tokens = &Tokens{}
	}
	return m.Tokens
}
