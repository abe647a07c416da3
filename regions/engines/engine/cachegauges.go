package engine

import (
	"strconv"
	"strings"

	"github.com/prometheus/common/model"

	"github.com/rhumb-lb/rhumb/regions/caches/hitrate"
)

// The size of a pod's prefix cache is plausible within these bounds.
const (
	minCacheTokens = 256
	maxCacheTokens = 1 << 32
	maxBlockTokens = 1 << 16
)

// cacheGauges derives the size that a pod reports for its prefix cache. That is the first guess of package cachesize.
type cacheGauges struct {
	total    float64
	perUnit  float64 // tokens in a unit of total, if that is not one
	block    int64   // tokens that are cached together
	offloads bool    // prefixes are also kept outside the GPU
	isOff    bool    // the engine says that it keeps no prefixes on the GPU
	mayBeOff bool    // the engine does not say whether it keeps prefixes
}

// add records a sample if it describes the cache, and reports whether it does.
func (c *cacheGauges) add(m *Metrics, s *model.Sample) bool {
	switch string(s.Metric[model.MetricNameLabel]) {
	case m.CacheConfig:
		c.addVLLM(s.Metric)
	case m.CacheSize:
		c.total += float64(s.Value)
		c.mayBeOff = true
	case m.BlockTokens:
		c.perUnit = float64(s.Value)
	case m.Offload:
		c.offloads = c.offloads || s.Value > 0
	default:
		return false
	}
	return true
}

// addVLLM records the CacheConfig of one data-parallel engine.
func (c *cacheGauges) addVLLM(config model.Metric) {
	c.block = int64(min(countIn(config["block_size"]), maxBlockTokens))
	switch {
	case isSet(config["kv_offloading_size"]):
		c.offloads = true
	case strings.EqualFold(string(config["enable_prefix_caching"]), "false"):
		c.isOff = true
	case isSet(config["kv_cache_size_tokens"]):
		c.total += countIn(config["kv_cache_size_tokens"])
	default: // every engine's series has the blocks of all engines
		c.total = max(c.total, countIn(config["num_gpu_blocks"])*countIn(config["block_size"]))
	}
}

// tokens returns the size, or 0 if the metrics give none. lookups covers the engine's whole life.
func (c *cacheGauges) tokens(m *Metrics, lookups hitrate.Tokens) int64 {
	total := c.total
	if m.BlockTokens != "" {
		total *= c.perUnit
	}
	seemsOff := c.mayBeOff && lookups.Cached == 0 && float64(lookups.Prompt) > total
	isPlausible := total >= minCacheTokens && total <= maxCacheTokens
	if c.offloads || c.isOff || seemsOff || !isPlausible {
		return 0
	}
	return int64(total)
}

// keepsNothing reports whether the engine says that it keeps no prefixes, and nothing contradicts that.
func (c *cacheGauges) keepsNothing(lookups hitrate.Tokens) bool {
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
