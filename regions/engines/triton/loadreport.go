package triton

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxLoad limits a load report's size in bytes. Triton's report takes 90 bytes. The limit fits 64
// metrics of 60 bytes, and is well below Envoy's 60 KiB header limit.
const maxLoad = 4 << 10

// Load is the load report from a response header. Triton's report describes the last of its models
// that has a KV cache, which need not be the model that was requested.
type Load struct {
	KV       core.Permille // KV cache utilization; -1 if not reported
	Capacity int64         // KV cache size in tokens; 0 if not reported
}

// ParseLoad parses the load report of a response (Open Request Cost Aggregation; see Triton's http_server.cc), which is
// in the header Endpoint-Load-Metrics: "TEXT k=v, k=v" or "JSON {...}", with
// metrics at the top level or under named_metrics. It skips unknown metrics,
// and returns an error if a known one is out of range or none is present.
func ParseLoad(header string) (Load, error) {
	out := Load{KV: -1}
	if len(header) > maxLoad {
		return Load{KV: -1}, fmt.Errorf("the load report has %d bytes, more than %d", len(header), maxLoad)
	}
	format, rest, _ := strings.Cut(strings.TrimSpace(header), " ")
	var err error
	switch format {
	case "TEXT":
		err = out.text(rest)
	case "JSON":
		err = out.json(rest)
	default:
		err = errors.New("the load report is neither TEXT nor JSON")
	}
	if err == nil && out.KV < 0 && out.Capacity == 0 {
		err = errors.New("the load report has no supported metric")
	}
	if err != nil {
		return Load{KV: -1}, err
	}
	return out, nil
}

// namedPrefix marks application-defined metrics in a load report.
const namedPrefix = "named_metrics."

func (l *Load) text(list string) error {
	for pair := range strings.SplitSeq(list, ",") {
		name, value, found := strings.Cut(strings.TrimSpace(pair), "=")
		if !found {
			return errors.New("the load report has an entry without a value")
		}
		name = strings.TrimPrefix(name, namedPrefix)
		if !loadMetric(name) {
			continue
		}
		v, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return fmt.Errorf("load report metric %s is not a number", name)
		}
		if err := l.set(name, v); err != nil {
			return err
		}
	}
	return nil
}

func (l *Load) json(text string) error {
	type metrics struct {
		KV       *float64 `json:"kv_cache_utilization"`
		Capacity *float64 `json:"max_token_capacity"`
	}
	var decoded struct {
		metrics
		Named metrics `json:"named_metrics"`
	}
	if err := json.Unmarshal([]byte(text), &decoded); err != nil {
		return fmt.Errorf("decode load report as JSON: %w", err)
	}
	var err error
	for _, m := range []metrics{decoded.metrics, decoded.Named} {
		if m.KV != nil {
			err = cmp.Or(err, l.set(kvUtilization, *m.KV))
		}
		if m.Capacity != nil {
			err = cmp.Or(err, l.set(tokenCapacity, *m.Capacity))
		}
	}
	return err
}

// These are the load report metrics that ParseLoad reads.
const (
	kvUtilization = "kv_cache_utilization"
	tokenCapacity = "max_token_capacity"
)

func loadMetric(name string) bool { return name == kvUtilization || name == tokenCapacity }

func (l *Load) set(name string, v float64) error {
	switch {
	case name == kvUtilization && v >= 0 && v <= 1:
		l.KV = core.Permille(v * float64(core.Whole))
	case name == tokenCapacity && v >= 0 && v <= maxValue:
		l.Capacity = int64(v)
	default: // includes NaN
		return fmt.Errorf("load report metric %s is %v, which is out of range: "+
			"want 0 to 1 for a utilization, or 0 to 2^50 for a capacity", name, v)
	}
	return nil
}
