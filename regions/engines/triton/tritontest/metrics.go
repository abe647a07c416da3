package tritontest

import (
	"fmt"
	"net/http"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// serveMetrics serves /metrics on the metrics port. Every other path returns an empty 200,
// regardless of server health.
func (p *process) serveMetrics(w http.ResponseWriter, r *http.Request) {
	if !allowed(w, r, plainType, http.MethodGet) {
		return
	}
	body := ""
	if path := rawPath(r); path == "/metrics" || path == "/metrics/" {
		body = p.metricsText()
	}
	reply(w, http.StatusOK, "text/plain; charset=utf-8", body)
}

// exposition writes the Prometheus text format, one family after the other.
type exposition struct {
	strings.Builder
	current string // the family being written
}

// family writes the HELP and TYPE lines of a metric family, unless it has begun.
func (x *exposition) family(name, kind, help string) {
	if x.current != name {
		x.current = name
		fmt.Fprintf(x, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, kind)
	}
}

// sample writes one sample. labels holds alternating keys and values, which are
// written in sorted order.
func (x *exposition) sample(name string, value float64, labels ...string) {
	pairs := make([]string, 0, len(labels)/2)
	for i := 0; i+1 < len(labels); i += 2 {
		v := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(labels[i+1])
		pairs = append(pairs, labels[i]+`="`+v+`"`)
	}
	sort.Strings(pairs)
	fmt.Fprintf(x, "%s{%s} %s\n", name, strings.Join(pairs, ","), strconv.FormatFloat(value, 'f', -1, 64))
}

// modelSample writes a model's sample of the current family.
func (x *exposition) modelSample(e executor.Loaded, value float64, labels ...string) {
	x.sample(x.current, value, append(labels, "model", e.Model.Name, "version", strconv.Itoa(e.Model.Version))...)
}

// modelFamily is a metric family with one sample per model.
type modelFamily struct {
	name, kind, help string
	value            func(executor.Loaded, executor.Gauges) float64
}

func micros(d time.Duration) float64 { return float64(d.Microseconds()) }

var modelFamilies = []modelFamily{
	{"nv_inference_count", "counter", "Number of inferences performed (does not include cached requests)",
		func(_ executor.Loaded, g executor.Gauges) float64 { return float64(g.Success) }},
	{"nv_inference_exec_count", "counter", "Number of model executions performed (does not include cached requests)",
		func(_ executor.Loaded, g executor.Gauges) float64 { return float64(g.Success) }},
	{"nv_inference_request_duration_us", "counter", "Cumulative inference request duration in microseconds (includes cached requests)",
		func(_ executor.Loaded, g executor.Gauges) float64 { return micros(g.Request) }},
	{"nv_inference_queue_duration_us", "counter", "Cumulative inference queuing duration in microseconds (includes cached requests)",
		func(_ executor.Loaded, g executor.Gauges) float64 { return micros(g.Queue) }},
	{"nv_inference_compute_input_duration_us", "counter", "Cumulative compute input duration in microseconds (does not include cached requests)",
		func(executor.Loaded, executor.Gauges) float64 { return 0 }},
	{"nv_inference_compute_infer_duration_us", "counter", "Cumulative compute inference duration in microseconds (does not include cached requests)",
		func(_ executor.Loaded, g executor.Gauges) float64 { return micros(g.Infer) }},
	{"nv_inference_compute_output_duration_us", "counter", "Cumulative inference compute output duration in microseconds (does not include cached requests)",
		func(executor.Loaded, executor.Gauges) float64 { return 0 }},
	{"nv_inference_pending_request_count", "gauge", "Instantaneous number of pending requests awaiting execution per-model.",
		func(e executor.Loaded, g executor.Gauges) float64 {
			if !e.Model.Queues() {
				return 0
			}
			return float64(g.Waiting)
		}},
	{"nv_model_load_duration_secs", "gauge", "Model load time in seconds",
		func(e executor.Loaded, _ executor.Gauges) float64 { return e.Took.Seconds() }},
}

// metricsText returns the body of /metrics.
func (p *process) metricsText() string {
	x := new(exposition)
	models := p.core.Loaded()
	now := make([]executor.Gauges, len(models))
	for i, e := range models {
		now[i] = e.Engine.Gauges()
	}
	for i, e := range models {
		x.family("nv_inference_request_success", "counter", "Number of successful inference requests, all batch sizes")
		x.modelSample(e, float64(now[i].Success))
	}
	for i, e := range models {
		x.family("nv_inference_request_failure", "counter", "Number of failed inference requests, all batch sizes")
		for k, reason := range executor.FailureNames {
			x.modelSample(e, float64(now[i].Failures[k]), "reason", reason)
		}
	}
	for _, f := range modelFamilies {
		for i, e := range models {
			x.family(f.name, f.kind, f.help)
			x.modelSample(e, f.value(e, now[i]))
		}
	}
	x.family("nv_gpu_utilization", "gauge", "GPU utilization rate [0.0 - 1.0)")
	x.sample("nv_gpu_utilization", p.core.GPU(), "gpu_uuid", "GPU-00000000-0000-0000-0000-000000000000")
	x.trtllm(models, now)
	x.vllm(models)
	return x.String()
}

// trtllm writes the TensorRT-LLM backend's gauges.
func (x *exposition) trtllm(models []executor.Loaded, now []executor.Gauges) {
	const requests, blocks = "nv_trt_llm_request_metrics", "nv_trt_llm_kv_cache_block_metrics"
	write := func(e executor.Loaded, name, help, label string, values ...any) {
		x.family(name, "gauge", help)
		for i := 0; i+1 < len(values); i += 2 {
			x.modelSample(e, values[i+1].(float64), label, values[i].(string))
		}
	}
	for i, e := range models {
		if g := now[i]; e.Model.Flavour == TRTLLM {
			write(e, requests, "TRT LLM request metrics", "request_type",
				"waiting", float64(g.Waiting), "context", float64(g.Prefilling), "scheduled", float64(g.Active),
				"max", float64(e.Model.Slots), "active", float64(g.Active+g.Waiting))
		}
	}
	for i, e := range models {
		if g := now[i]; e.Model.Flavour == TRTLLM {
			used, most := float64(g.Blocks), float64(e.Model.KVBlocks)
			write(e, blocks, "TRT LLM KV cache block metrics", "kv_cache_block_type",
				"fraction", used/most, "tokens_per", float64(executor.TokensPerBlock), "used", used, "free", most-used, "max", most)
		}
	}
}

// vllm writes the vllm:* metrics of models that enable CustomMetrics.
func (x *exposition) vllm(models []executor.Loaded) {
	var all []executor.Series // every model has the same metric names
	for _, e := range models {
		if e.Model.CustomMetrics {
			all = append(all, e.Engine.Series()...)
		}
	}
	sort.SliceStable(all, func(i, k int) bool { return all[i].Name < all[k].Name })
	for _, s := range all {
		labels := []string{"model", s.Model.Name, "version", strconv.Itoa(s.Model.Version)}
		if s.Bounds == nil {
			x.family(s.Name, "counter", s.Help)
			x.sample(s.Name, s.Sum, labels...)
			continue
		}
		x.family(s.Name, "histogram", s.Help)
		count := int64(0)
		for i, n := range s.Counts {
			count += n
			bound := "+Inf"
			if i < len(s.Bounds) {
				bound = strconv.FormatFloat(s.Bounds[i], 'f', -1, 64)
			}
			x.sample(s.Name+"_bucket", float64(count), append(labels, "le", bound)...)
		}
		x.sample(s.Name+"_count", float64(count), labels...)
		x.sample(s.Name+"_sum", s.Sum, labels...)
	}
}

// orca returns the endpoint-load-metrics header value in the requested format. It returns "" if
// the format is missing or unknown, or no model reports KV cache usage. If several models do,
// Triton uses the last.
func (p *process) orca(format string) string {
	if format != "text" && format != "json" {
		return ""
	}
	var last *executor.Loaded
	for _, e := range p.core.Loaded() {
		if e.Model.Flavour == TRTLLM {
			last = &e
		}
	}
	if last == nil {
		return ""
	}
	utilization := float64(last.Engine.Gauges().Blocks) / float64(last.Model.KVBlocks)
	capacity := last.Model.KVBlocks * executor.TokensPerBlock
	if format == "text" {
		return fmt.Sprintf("TEXT named_metrics.kv_cache_utilization=%.6f, named_metrics.max_token_capacity=%d", utilization, capacity)
	}
	value := strconv.FormatFloat(utilization, 'f', -1, 64)
	if !strings.Contains(value, ".") {
		value += ".0" // rapidjson writes whole doubles with a decimal point
	}
	return fmt.Sprintf(`JSON {"named_metrics":{"kv_cache_utilization":%s,"max_token_capacity":%d}}`, value, capacity)
}
