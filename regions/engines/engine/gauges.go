package engine

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/hitrate"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// Metrics locates an engine's gauges. A name is empty if there is no such gauge or label.
type Metrics struct {
	Path    string `json:"path"`
	Running string `json:"running,omitempty"`
	Waiting string `json:"waiting,omitempty"`
	KVCache string `json:"kv_cache,omitempty"`
	// Scheduled counts the requests in the latest step of each rank. It is for an engine whose Running includes those that wait for
	// memory, and covers only the first rank.
	Scheduled string `json:"scheduled,omitempty"`
	// Parallelism has the label pipeline_parallel_size. With several stages, a step has only some of the running requests.
	Parallelism string `json:"-"`
	// Lagging reports that the gauges are updated only when a response completes, and not when a client leaves.
	Lagging bool `json:"-"`
	// Generated is a counter that rises with every token while a request runs, and not only when it ends.
	Generated string `json:"generated,omitempty"`
	// CacheQueries counts the prompt tokens that were looked up in the prefix cache, and CacheHits those that were found.
	CacheQueries string `json:"-"`
	CacheHits    string `json:"-"`
	// OffloadHits counts the other tokens that were found outside the GPU.
	OffloadHits string `json:"-"`
	// CacheConfig is vLLM's description of its KV cache, in labels.
	CacheConfig string `json:"-"`
	// CacheSize is the size of a replica's KV cache, whether or not it keeps prefixes. It is in tokens, or in blocks of BlockTokens.
	CacheSize   string `json:"-"`
	BlockTokens string `json:"-"`
	// RankLabel numbers the data-parallel ranks of an engine that obeys [RankHeader].
	RankLabel string `json:"-"`
	// RanksPath is the HTTP path that states their count, if the metrics have only the ranks of the first machine.
	RanksPath string `json:"-"`
	// Offload is positive if prefixes are also kept outside the GPU.
	Offload string `json:"-"`
	// Open counts the HTTP requests in progress, by their label "method". It is for an engine that updates Running only
	// between steps, and so omits a prompt that it is reading.
	Open string `json:"-"`
	// Sleep is a gauge whose series with the label AwakeSeries is 0 while the engine accepts requests but runs none.
	Sleep       string `json:"sleep,omitempty"`
	AwakeSeries Label  `json:"-"`
	// Slots is the number of sequences that one worker of a router runs.
	Slots string `json:"worker_slots,omitempty"`
	// Workers counts a router's ready workers, and names their pool in its label "name". Held counts the requests in the
	// router's own queue.
	Workers string `json:"workers,omitempty"`
	Held    string `json:"held,omitempty"`
	// PerWorker is a gauge that has a series for each of a router's workers.
	PerWorker string `json:"-"`
	// ModelLabel replaces the label model_name.
	ModelLabel string `json:"-"`
	// Shards are the labels that tell apart processes that run the same requests.
	Shards []string `json:"-"`
	// Breakdown is a label that is empty on the total, and set on series that repeat parts of it.
	Breakdown string `json:"-"`
}

// Label is a label of a series.
type Label struct{ Name, Value string }

// Gauges is the load of one model. A field is -1 if the engine does not report it.
type Gauges struct {
	Running, Waiting float64
	KVCache          float64 // utilization from 0 to 1
}

// AtMost returns the gauges without the requests beyond a total. It removes waiting ones first.
func (g Gauges) AtMost(total float64) Gauges {
	if g.Running > total && g.KVCache > 0 {
		g.KVCache *= total / g.Running
	}
	g.Running = min(g.Running, total)
	g.Waiting = min(g.Waiting, total-g.Running)
	return g
}

// Page is what an engine's metrics say.
type Page struct {
	// Models is keyed by the model_name label, or by "" if there is none.
	Models map[core.ModelName]Gauges
	// Asleep means that all replicas are.
	Asleep bool
	// Generated is the sum of the counters of generated tokens, or 0 if there are none.
	Generated int64
	// Cache is the sum of the prefix cache's counters.
	Cache hitrate.Tokens
	// RankLoads holds the running and waiting requests by [Metrics.RankLabel].
	RankLoads map[int]capacity.Load
	// CacheTokens is the reported size of the prefix caches of those replicas, or 0 if there is none.
	CacheTokens int64
	// CacheBlock is how many tokens those caches keep together, or 0 if the engine does not say.
	CacheBlock int64
	// CacheOff means that the engine says that it keeps no prompts, and has never reported a hit.
	CacheOff bool
	// Open is the number of requests for generation that the server holds, or 0 if it does not say.
	Open int
	// Slots, Pool, Workers, Held and WorkerNames are from a router's gauges; see [Metrics].
	Slots         map[core.ModelName]int
	Pool          string
	Workers, Held int
	WorkerNames   []string
}

// maxGauge is the largest gauge value that Parse accepts. It is far above any real number of
// requests.
const maxGauge = 1 << 20

// maxCounter is the same for numbers of tokens.
const maxCounter = 1 << 48

// Parse reads the gauges from a Prometheus text page. Other metrics are skipped unparsed, and impossible values are
// ignored.
//
// A data-parallel server has one series per replica: their requests add up, and their KV caches are averaged.
func (m Metrics) Parse(text []byte) (Page, error) {
	samples, err := m.samples(text)
	if err != nil {
		return Page{}, err
	}
	page, awake := Page{Models: map[core.ModelName]Gauges{}}, false
	caches := map[core.ModelName]float64{}
	scheduled, isPipelined := map[core.ModelName]float64{}, false
	var size cacheGauges
	for _, s := range m.byReplica(samples) {
		name, value := string(s.Metric[model.MetricNameLabel]), float64(s.Value)
		if page.addCounter(&m, name, value) || size.add(&m, s) {
			continue
		}
		if name == m.Open {
			if s.Metric["method"] == "POST" { // not probes, or this scrape
				page.Open += int(value)
			}
			continue
		}
		if name == m.Parallelism {
			isPipelined = cmp.Or(s.Metric["pipeline_parallel_size"], "1") != "1"
			continue
		}
		if name == m.Sleep {
			if string(s.Metric[model.LabelName(m.AwakeSeries.Name)]) == m.AwakeSeries.Value {
				awake = awake || value > 0
				page.Asleep = !awake
			}
			continue
		}
		of := core.ModelName(s.Metric[model.LabelName(cmp.Or(m.ModelLabel, "model_name"))])
		if page.addPoolGauge(&m, s, of) {
			continue
		}
		g, seen := page.Models[of]
		if !seen {
			g = Gauges{-1, -1, -1}
		}
		switch name {
		case m.Running:
			g.Running = max(0, g.Running) + value
			page.addRank(&m, s)
		case m.Waiting:
			g.Waiting = max(0, g.Waiting) + value
			page.addRank(&m, s)
		case m.Scheduled:
			scheduled[of] += value
		case m.KVCache:
			caches[of]++
			g.KVCache = max(0, g.KVCache) + (min(1, value)-max(0, g.KVCache))/caches[of]
		}
		page.Models[of] = g
	}
	page.CacheTokens = size.tokens(&m, page.Cache)
	page.CacheBlock = size.block
	page.CacheOff = size.keepsNothing(page.Cache)
	if !isPipelined {
		page.applyScheduled(scheduled)
	}
	return page, nil
}

// AreOn reports whether a metrics page has the engine's gauges.
func (m Metrics) AreOn(text []byte) bool {
	page, _ := m.Parse(text) // an invalid page has none
	return len(page.Models) > 0
}

// applyScheduled applies the values of [Metrics.Scheduled].
func (p *Page) applyScheduled(scheduled map[core.ModelName]float64) {
	for name, running := range scheduled {
		if g := p.Models[name]; running > 0 && g.Running >= 0 {
			p.Models[name] = Gauges{Running: running, Waiting: max(0, g.Waiting) + max(0, g.Running-running), KVCache: g.KVCache}
		}
	}
}

// addCounter records a sample if it is of a counter, and reports whether it is.
func (p *Page) addCounter(m *Metrics, name string, value float64) bool {
	switch name {
	case m.Generated:
		p.Generated += int64(value)
	case m.CacheQueries:
		p.Cache.Prompt += uint64(value)
	case m.CacheHits, m.OffloadHits:
		p.Cache.Cached += uint64(value)
	default:
		return false
	}
	return true
}

// addPoolGauge records a sample that describes a router's workers. It reports whether the sample says nothing of a model.
func (p *Page) addPoolGauge(m *Metrics, s *model.Sample, of core.ModelName) bool {
	switch string(s.Metric[model.MetricNameLabel]) {
	case m.Slots:
		if p.Slots == nil {
			p.Slots = map[core.ModelName]int{}
		}
		p.Slots[of] = int(s.Value)
		return false
	case m.Workers:
		p.Pool, p.Workers = max(p.Pool, string(s.Metric["name"])), p.Workers+int(s.Value)
	case m.Held:
		p.Held += int(s.Value)
	case m.PerWorker:
		p.WorkerNames = append(p.WorkerNames, string(cmp.Or(s.Metric["model_server_endpoint"], s.Metric["model_server_pod"])))
	default:
		return false
	}
	return true
}

// samples returns the samples of the engine's gauges.
func (m Metrics) samples(text []byte) (model.Vector, error) {
	var wanted []byte
	names := [...]string{
		m.Running, m.Waiting, m.Scheduled, m.Parallelism, m.KVCache, m.Sleep, m.Generated, m.Open,
		m.Slots, m.Workers, m.Held, m.PerWorker, m.CacheQueries, m.CacheHits, m.OffloadHits,
		m.CacheConfig, m.CacheSize, m.BlockTokens, m.Offload,
	}
	for line := range bytes.Lines(text) {
		if end := bytes.IndexAny(line, "{ \t"); end > 0 {
			if slices.Contains(names[:], string(line[:end])) {
				wanted = append(wanted, line...)
			}
		}
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(wanted))
	if err != nil {
		return nil, err
	}
	return expfmt.ExtractSamples(&expfmt.DecodeOptions{}, slices.Collect(maps.Values(families))...)
}

// byReplica keeps one sample for each gauge and replica: the highest of its shards' totals.
func (m Metrics) byReplica(samples model.Vector) map[model.Fingerprint]*model.Sample {
	replicas := map[model.Fingerprint]*model.Sample{}
	for _, s := range samples {
		name := string(s.Metric[model.MetricNameLabel])
		ofCache := name == m.CacheQueries || name == m.CacheHits || name == m.OffloadHits
		countsTokens := ofCache || name == m.Generated || name == m.CacheSize || name == m.Offload
		valid := s.Value >= 0 && (s.Value <= maxGauge || countsTokens && s.Value <= maxCounter) // false for NaN
		repeatsTotal := !ofCache && s.Metric[model.LabelName(m.Breakdown)] != ""                // the cache's counters have no total
		if !valid || repeatsTotal {
			continue
		}
		for _, label := range m.Shards {
			delete(s.Metric, model.LabelName(label))
		}
		id := s.Metric.Fingerprint()
		if other := replicas[id]; other == nil || s.Value > other.Value {
			replicas[id] = s
		}
	}
	return replicas
}
