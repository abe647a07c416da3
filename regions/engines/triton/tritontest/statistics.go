package tritontest

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// serveStats serves the statistics extension for one model, or for all ready models if name is
// empty.
func (p *process) serveStats(w http.ResponseWriter, r *http.Request, name, version string) {
	p.serveGet(w, r, jsonType, func() (string, *executor.Error) {
		if err := p.core.Serving(); err != nil {
			return "", err
		}
		rows := []string{}
		for _, e := range p.core.Loaded() {
			if name != "" && name != e.Model.Name {
				continue
			}
			if version != "" && version != strconv.Itoa(e.Model.Version) {
				return "", executor.Invalid("requested model version is not available for model '%s'", name)
			}
			rows = append(rows, statsRow(e))
		}
		if name != "" && len(rows) == 0 {
			return "", executor.Invalid("requested model '%s' is not available", name)
		}
		return `{"model_stats":[` + strings.Join(rows, ",") + "]}", nil
	})
}

func statsRow(e executor.Loaded) string {
	g := e.Engine.Gauges()
	last := int64(0)
	if !g.Last.IsZero() {
		last = g.Last.UnixMilli()
	}
	var failed int64
	for _, n := range g.Failures {
		failed += n
	}
	b := appendJSON([]byte(`{"name":`), e.Model.Name)
	b = fmt.Appendf(b, `,"version":"%d","last_inference":%d,"inference_count":%d,"execution_count":%d,"inference_stats":{`,
		e.Model.Version, last, g.Success, g.Success)
	duration := func(name string, count int64, d time.Duration) {
		b = fmt.Appendf(b, `"%s":{"count":%d,"ns":%d},`, name, count, d.Nanoseconds())
	}
	duration("success", g.Success, g.Request)
	duration("fail", failed, 0)
	duration("queue", g.Success, g.Queue)
	duration("compute_input", g.Success, 0)
	duration("compute_infer", g.Success, g.Infer)
	duration("compute_output", g.Success, 0)
	duration("cache_hit", 0, 0)
	duration("cache_miss", 0, 0)
	b = b[:len(b)-1]
	b = append(b, `},"response_stats":{},"batch_stats":[`...)
	if g.Success > 0 { // Triton itself gives a backend one request at a time
		b = append(b, `{"batch_size":1,`...)
		duration("compute_input", g.Success, 0)
		duration("compute_infer", g.Success, g.Infer)
		duration("compute_output", g.Success, 0)
		b = append(b[:len(b)-1], '}')
	}
	return string(b) + `],"memory_usage":[]}`
}
