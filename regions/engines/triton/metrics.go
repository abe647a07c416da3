package triton

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// Metrics holds the GPU, queue and backend metrics of a Triton server. Missing
// metrics are distinguishable from zero.
type Metrics struct {
	// GPUs is the number of GPUs that report utilization. Utilization is their
	// mean, from 0 to 1, and is valid only if GPUs is positive.
	GPUs        int
	Utilization float64
	// MemoryUsed and MemoryTotal are in bytes, summed over GPUs. MemoryTotal is
	// 0 if not reported.
	MemoryUsed, MemoryTotal int64
	Models                  map[core.ModelName]ModelMetrics
}

// ModelMetrics holds one model's metrics, summed over versions and GPUs. Triton
// counts a request when it finishes and sees only its own queue, not requests
// waiting for an ensemble or inside a backend such as vLLM.
type ModelMetrics struct {
	Pending int64       // requests in Triton's queue; -1 if not reported (before Triton 23.09)
	Queued  core.Micros // cumulative time spent in that queue
	Served  int64       // successful requests; Queued is the total for these
	Failed  int64       // requests that failed, for whatever reason
	// Batch, KV and Tokens are nil if the backend does not report them.
	Batch  *Batch
	KV     *KVCache
	Tokens *Tokens
}

// Batch holds TensorRT-LLM's in-flight batching gauges. A request waits and is
// then scheduled, starting with its context phase. It is active from arrival to
// completion. Fields are -1 if not reported.
type Batch struct {
	Waiting, Active, Scheduled, Context int64
	Max                                 int64 // maximum batch size
	Generated                           int64 // a counter that rises while the engine generates; 0 if it has none
	Open                                int64 // requests that the engine's HTTP server holds; 0 if it does not say
}

// KVCache holds TensorRT-LLM's KV cache gauges, in blocks.
type KVCache struct {
	Used, Max int64
	PerBlock  int64   // tokens in a block
	Fraction  float64 // reported utilization from 0 to 1; -1 if not reported
	Reused    int64   // blocks that have been found in the cache
	// Queries counts the prompt tokens that were looked up, and Hits those that were found. Both are 0 for an engine that counts blocks.
	Queries, Hits uint64
	// PrefixTokens is how many tokens of earlier prompts the engine says that it can keep. It is 0 for an engine that counts blocks.
	PrefixTokens int64
	// PrefixBlock is how many of those tokens it keeps together, or 0 if it does not say.
	PrefixBlock int64
	// PrefixOff means that the engine says that it keeps no earlier prompts.
	PrefixOff bool
}

// Full returns the cache utilization, or false if unknown. It prefers Used/Max
// to Fraction, because only counts can be summed over model versions.
func (k *KVCache) Full() (core.Permille, bool) {
	switch {
	case k == nil:
		return 0, false
	case k.Max > 0:
		return core.Permille(min(1, float64(k.Used)/float64(k.Max)) * float64(core.Whole)), true
	case k.Fraction >= 0:
		return core.Permille(k.Fraction * float64(core.Whole)), true
	default:
		return 0, false
	}
}

// Tokens holds the vLLM backend's counters, exported if the model parameter
// REPORT_CUSTOM_METRICS is true.
type Tokens struct {
	Prompt, Generated int64
	// TTFT is the total time to first token, summed over FirstTokens tokens. PerToken is the total
	// time between later tokens, summed over LaterTokens tokens.
	TTFT, PerToken           core.Micros
	FirstTokens, LaterTokens int64
}

// Wait returns the mean time in Triton's queue of the requests that succeeded
// between two scrapes. It returns false if there were none or the counters were
// reset.
func (m ModelMetrics) Wait(before ModelMetrics) (core.Micros, bool) {
	served, queued := m.Served-before.Served, m.Queued-before.Queued
	if served <= 0 || queued < 0 {
		return 0, false
	}
	return queued / core.Micros(served), true
}

const (
	// maxPage limits a metrics page's size in bytes. Triton writes about 2 KB for each model.
	maxPage = roster.MaxNames * (4 << 10)

	// maxSeries limits the number of series of one model. Each of its versions has 7, plus 9 with TensorRT-LLM.
	maxSeries = 4096

	// maxValue caps each sample, so that a sum of maxSeries samples cannot overflow. It equals 35
	// years in microseconds, or one pebibyte.
	maxValue = 1 << 50
)

// Metrics scrapes Triton's metrics port. A status other than 200 yields a
// [*StatusError].
func (c *Client) Metrics(ctx context.Context, at netip.AddrPort) (Metrics, error) {
	page, err := c.fetch(ctx, at, call{method: http.MethodGet, path: "/metrics"})
	if err == nil && len(page) == 0 {
		// Triton's metrics server returns an empty 200 for unknown paths.
		err = errors.New("the response is empty; check that this is Triton's metrics port")
	}
	if err != nil {
		return Metrics{}, fmt.Errorf("scrape metrics of pod %s: %w", core.PlainAddr(at), err)
	}
	m, err := DecodeMetrics(page)
	if err != nil {
		return Metrics{}, fmt.Errorf("read the metrics of pod %s: %w", core.PlainAddr(at), err)
	}
	return m, nil
}

// DecodeMetrics parses the Prometheus text format. Unused metrics are skipped unparsed, since
// backends may emit anything. A syntax error in a needed metric fails the whole page, because a
// partial sum would be misleading.
func DecodeMetrics(page []byte) (Metrics, error) {
	wanted, err := wantedLines(page)
	if err != nil {
		return Metrics{}, err
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(wanted))
	if err != nil {
		return Metrics{}, err
	}
	m := Metrics{Models: map[core.ModelName]ModelMetrics{}}
	series := map[model.LabelValue]int{}
	for _, family := range families {
		samples, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{}, family)
		if err != nil {
			return Metrics{}, err
		}
		for _, s := range samples {
			of := s.Metric["model"]
			if series[of]++; series[of] > maxSeries {
				return Metrics{}, fmt.Errorf("the metrics page has more than %d series with the model label %q", maxSeries, string(of))
			}
			if err := m.add(s); err != nil {
				return Metrics{}, err
			}
		}
	}
	if m.GPUs > 0 {
		m.Utilization /= float64(m.GPUs)
	}
	return m, nil
}

// wantedLines returns the sample lines of the metrics that are used. TYPE lines
// are dropped, since the types are known.
func wantedLines(page []byte) ([]byte, error) {
	if len(page) > maxPage {
		return nil, fmt.Errorf("the metrics page has %d bytes, more than %d", len(page), maxPage)
	}
	if len(page) > 0 && page[len(page)-1] != '\n' {
		return nil, errors.New("the metrics page is truncated in the middle of a line") // the last value may be cut short
	}
	var out []byte
	for line := range bytes.Lines(page) {
		line = bytes.TrimLeft(line, " \t")
		end := bytes.IndexAny(line, "{ \t")
		if end < 0 {
			continue
		}
		if name := string(line[:end]); known(name) && !addsNothing(name, line) {
			out = append(out, line...)
		}
	}
	return out, nil
}
