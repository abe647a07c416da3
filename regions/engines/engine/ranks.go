package engine

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"

	"github.com/prometheus/common/model"

	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// RankHeader names the data-parallel rank that is to serve a request, counted from 0.
const RankHeader = "X-Data-Parallel-Rank"

var aboutRank = regexp.MustCompile(`(?i)(dp|parallel)[-_ ]rank`)

// RefusesRank reports whether an error's status and text say that the engine does not accept [RankHeader].
func RefusesRank(status int, text string) bool {
	return status >= http.StatusBadRequest && aboutRank.MatchString(text)
}

// maxRanks is above the GPUs of the largest deployments behind one address.
const maxRanks = 1024

// addRank adds a sample of running or waiting requests to the load of its rank.
func (p *Page) addRank(m *Metrics, s *model.Sample) {
	number, err := strconv.Atoi(string(s.Metric[model.LabelName(m.RankLabel)]))
	if err != nil || number < 0 || number >= maxRanks {
		return
	}
	if p.RankLoads == nil {
		p.RankLoads = map[int]capacity.Load{}
	}
	load := p.RankLoads[number]
	if string(s.Metric[model.MetricNameLabel]) == m.Waiting {
		load.Waiting += int(s.Value)
	} else {
		load.Running += int(s.Value)
	}
	p.RankLoads[number] = load
}

// Ranks returns the requests on each rank that [RankHeader] can name. A rank without gauges has -1 running requests. The result
// is nil if the ranks cannot be told. stated is the count at [Metrics.RanksPath], or 0 if that is unknown.
func (m Metrics) Ranks(page *Page, stated int) []capacity.Load {
	numbers := slices.Sorted(maps.Keys(page.RankLoads))
	if len(numbers) == 0 {
		return nil
	}
	first, count := 0, stated
	if m.RanksPath == "" { // a server that is one part of a group numbers its own ranks from 0 in the header
		first, count = numbers[0], len(numbers)
	}
	if count > maxRanks || numbers[len(numbers)-1]-first >= count {
		return nil
	}
	loads := slices.Repeat([]capacity.Load{{Running: -1}}, count)
	for number, load := range page.RankLoads {
		loads[number-first] = load
	}
	return loads
}
