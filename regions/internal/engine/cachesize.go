package engine

import (
	"strconv"
	"strings"

	"github.com/prometheus/common/model"

	"github.com/rhumb-lb/rhumb/regions/internal/hitrate"
)

// The size of a pod's prefix cache is plausible within these bounds.
const (
	minCacheTokens = 256
	maxCacheTokens = 1 << 32
)

// cacheSize derives the size of a pod's prefix cache from its metrics. A wrong size does more harm than none, so any
// doubt makes it unknown.
type cacheSize struct {
	total     float64
	isUnknown bool
	offloads  bool // prefixes are also kept outside the GPU
	isOff     bool // the engine says that it keeps no prefixes on the GPU
	mayBeOff  bool // the engine does not say whether it keeps prefixes
}

// add records a sample if it describes the cache, and reports whether it does.
func (c *cacheSize) add(m *Metrics, s *model.Sample) bool {
	switch string(s.Metric[model.MetricNameLabel]) {
	case m.CacheConfig:
		c.addVLLM(s.Metric)
	case m.CacheSize:
		c.addReplica(float64(s.Value))
		c.mayBeOff = true
	case m.Offload:
		c.offloads = c.offloads || s.Value > 0
	default:
		return false
	}
	return true
}

// addVLLM records the CacheConfig of one data-parallel engine.
func (c *cacheSize) addVLLM(config model.Metric) {
	switch {
	case isSet(config["kv_offloading_size"]):
		c.offloads = true
	case strings.EqualFold(string(config["enable_prefix_caching"]), "false"):
		c.isOff = true
	case isSet(config["kv_cache_size_tokens"]): // allows for hybrid models and context parallelism
		c.addReplica(countIn(config["kv_cache_size_tokens"]))
	case isSet(config["sliding_window"]), isSet(config["mamba_block_size"]), isSet(config["mamba_page_size_padded"]):
		c.isUnknown = true // a token takes a block in each of an unknown number of groups of layers
	default: // every engine's series has the blocks of all engines
		c.total = max(c.total, countIn(config["num_gpu_blocks"])*countIn(config["block_size"]))
	}
}

func (c *cacheSize) addReplica(tokens float64) {
	c.total += tokens
	c.isUnknown = c.isUnknown || tokens == 0
}

// tokens returns the size, or 0 if it is unknown. lookups covers the engine's whole life.
func (c *cacheSize) tokens(lookups hitrate.Tokens) int64 {
	seemsOff := c.mayBeOff && lookups.Cached == 0 && float64(lookups.Prompt) > c.total
	isPlausible := c.total >= minCacheTokens && c.total <= maxCacheTokens
	if c.isUnknown || c.offloads || c.isOff || seemsOff || !isPlausible {
		return 0
	}
	return int64(c.total)
}

// keepsNothing reports whether the engine says that it keeps no prefixes, and nothing contradicts that.
func (c *cacheSize) keepsNothing(lookups hitrate.Tokens) bool {
	return c.isOff && !c.offloads && lookups.Cached == 0
}

// isSet reports whether a label has a Python value other than None.
func isSet(v model.LabelValue) bool { return v != "" && v != "None" }

// countIn returns the whole number in a label, or 0 if it has none.
func countIn(v model.LabelValue) float64 {
	n, err := strconv.ParseUint(string(v), 10, 64)
	if err != nil {
		return 0
	}
	return float64(n)
}
