package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

// gaugeLifetime is about one step of the engine, between which the gauges do not change.
const gaugeLifetime = 150 * time.Millisecond

const (
	gaugeFormat = `%s{engine="%d",model_name=%q} %s
`
	pageFormat = `%svllm:generation_tokens_total{engine="%d",model_name=%q} %d
vllm:cache_config_info{block_size="%d",engine="%[2]d",kv_cache_size_tokens="%[6]d",num_gpu_blocks="%d"} 1
vllm:prefix_cache_queries_total{engine="%[2]d",model_name=%[3]q} %[8]d
vllm:prefix_cache_hits_total{engine="%[2]d",model_name=%[3]q} %[9]d
`
	// typeLines precede the series of the first rank.
	typeLines = `# TYPE vllm:num_requests_running gauge
# TYPE vllm:num_requests_waiting gauge
# TYPE vllm:kv_cache_usage_perc gauge
# TYPE vllm:generation_tokens_total counter
# TYPE vllm:cache_config_info gauge
# TYPE vllm:prefix_cache_queries_total counter
# TYPE vllm:prefix_cache_hits_total counter
`
)

var gaugeNames = []string{"vllm:num_requests_running", "vllm:num_requests_waiting", "vllm:kv_cache_usage_perc"}

type gaugeCache struct {
	mu      sync.Mutex
	scraped time.Time
	text    []byte
}

func (p *pod) serveMetrics(w http.ResponseWriter, r *http.Request) error {
	gauges, err := p.recentGauges(r.Context())
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/plain; version=0.0.4")
	if p.rank == 0 {
		fmt.Fprint(w, typeLines)
	}
	fmt.Fprintf(w, pageFormat, gauges, p.rank, p.Model, p.generated.Load(), p.BlockSize, p.Blocks*p.BlockSize, p.Blocks,
		p.queried.Load(), p.hit.Load())
	return nil
}

// recentGauges returns the worker's own gauges, with vLLM's labels.
func (p *pod) recentGauges(ctx context.Context) ([]byte, error) {
	p.gauges.mu.Lock()
	defer p.gauges.mu.Unlock()
	if time.Since(p.gauges.scraped) <= gaugeLifetime {
		return p.gauges.text, nil
	}
	page, err := p.scrapeWorker(ctx)
	if err != nil {
		return nil, err
	}
	var text []byte
	for _, name := range gaugeNames {
		text = fmt.Appendf(text, gaugeFormat, name, p.rank, p.Model, gaugeValue(page, name))
	}
	p.gauges.text = text
	p.gauges.scraped = time.Now()
	return text, nil
}

func (p *pod) scrapeWorker(ctx context.Context) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.MetricsURL, http.NoBody)
	if err != nil {
		return nil, err
	}
	response, err := p.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", p.MetricsURL, response.Status)
	}
	return io.ReadAll(response.Body)
}

// gaugeValue returns the value of a gauge's first series, or 0 if it has none.
func gaugeValue(page []byte, name string) []byte {
	_, rest, found := bytes.Cut(page, []byte("\n"+name+"{"))
	if !found {
		return []byte("0")
	}
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	return line[bytes.LastIndexByte(line, ' ')+1:]
}
