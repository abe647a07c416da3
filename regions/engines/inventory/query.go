package inventory

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// Metrics reads the metrics page at an address. The gauges of engines other than Triton are
// converted to the fields that Triton's TensorRT-LLM backend fills, so that callers can treat all
// engines alike. It also notes for the next round whether the engine is asleep.
func (inv *Inventory) Metrics(ctx context.Context, at netip.AddrPort) (triton.Metrics, error) {
	ctx, cancel := inv.withTimeout(ctx, at, queryTimeout, requestsPerCheck)
	defer cancel()
	s := inv.at(at)
	e := s.server.Engine
	if s.addresses().HTTP.IsValid() || e.Metrics.Running == "" {
		page, err := inv.client.Metrics(ctx, at)
		page.Models = withServedKey(&s, page.Models)
		return page, err
	}
	if s.scrapeMayWake(inv.requests(s.pod.ID)) {
		return triton.Metrics{}, nil
	}
	page, err := inv.get(ctx, at, e.Metrics.Path)
	if err != nil && statusOf(err) == 0 {
		return triton.Metrics{}, err
	}
	inv.readSlots(ctx, at, &s)
	gauges, parseErr := e.Metrics.Parse(page)
	inv.updateAt(at, func(s *state) { s.asleep, s.survey.slots = gauges.Asleep, gauges.Slots })
	models := gauges.Models
	if parseErr != nil {
		return triton.Metrics{}, fmt.Errorf("read the metrics of pod %s: %w", core.PlainAddr(at), parseErr)
	}
	if len(models) == 0 && (err != nil || e.Metrics.ModelLabel == "" || e.Router == nil) { // a router's series begin with a model's first request
		inv.noticeRouter(&s, at, page)
		err = cmp.Or(err, fmt.Errorf("pod %s does not export %s", core.PlainAddr(at), e.Metrics.Running))
		return triton.Metrics{}, fmt.Errorf("%w; start %s with its metrics enabled, or a full pod is detected only by late first tokens", err, e.Name)
	}
	if e.Metrics.Lagging {
		models = inv.withoutAbandoned(at, &s, models)
	}
	if len(models) == 1 && e.Metrics.ModelLabel == "" { // a server may list one model under several names
		inv.reportCacheUse(at, s.underServedName().server.Models, gauges.Cache)
		only := slices.Collect(maps.Values(models))[0]
		clear(models)
		for _, m := range s.server.Models {
			models[m.Name] = only
		}
	}
	if ranks := inv.reportRanks(ctx, at, &s, &gauges); len(ranks) > len(gauges.RankLoads) {
		gauges.CacheTokens = gauges.CacheTokens * int64(len(ranks)) / int64(len(gauges.RankLoads))
	}
	out := triton.Metrics{Models: map[core.ModelName]triton.ModelMetrics{}}
	for name, g := range models {
		if e.Router != nil {
			g = e.Router.Load(g, &gauges, s.survey.workers[name].Count)
		}
		m := triton.ModelMetrics{Pending: -1, KV: &triton.KVCache{Fraction: g.KVCache}}
		if e.Router == nil {
			m.KV.PrefixTokens = gauges.CacheTokens
			m.KV.PrefixBlock = gauges.CacheBlock
			m.KV.PrefixOff = gauges.CacheOff
			m.KV.Queries = gauges.Cache.Prompt
			m.KV.Hits = gauges.Cache.Cached
		}
		if g.Running >= 0 && g.Waiting >= 0 {
			m.Batch = &triton.Batch{
				Waiting: int64(g.Waiting), Active: int64(g.Running + g.Waiting), Scheduled: -1, Context: -1, Max: -1,
				Generated: gauges.Generated, Open: int64(gauges.Open),
			}
		}
		out.Models[name] = m
	}
	out.Models = withServedKey(&s, out.Models)
	return out, nil
}

// withoutAbandoned limits gauges that have not moved since the last scrape to the requests that agents have on the pod.
func (inv *Inventory) withoutAbandoned(at netip.AddrPort, last *state, gauges map[core.ModelName]engine.Gauges) map[core.ModelName]engine.Gauges {
	inv.updateAt(at, func(s *state) { s.gauges = gauges })
	current := maps.Clone(gauges)
	for name, g := range gauges {
		if g == last.gauges[name] {
			current[name] = g.AtMost(float64(inv.requests(last.pod.ID)))
		}
	}
	return current
}

// Fingerprint identifies a model on the pod at the given address. It uses nothing older than the pod's last model
// list, because the pod may just have restarted.
func (inv *Inventory) Fingerprint(ctx context.Context, at netip.AddrPort, model core.ModelName) (core.Fingerprint, error) {
	ctx, cancel := inv.withTimeout(ctx, at, queryTimeout, requestsPerCheck)
	defer cancel()
	s := inv.at(at)
	if s.addresses().HTTP.IsValid() {
		return inv.client.Fingerprint(ctx, at, s.kserveName(model))
	}
	m, listed := s.server.Engine.Find(s.listed, s.ownName(model))
	if !listed {
		return core.Fingerprint{}, fmt.Errorf("pod %s does not list model %q", core.PlainAddr(at), model)
	}
	e := s.list.Engine
	if !s.infoIsFresh {
		var err error
		s.info, err = inv.info(ctx, at, e.InfoPath)
		if statusOf(err) == http.StatusNotFound {
			s.info, err = inv.info(ctx, at, e.OldInfoPath)
		}
		if unlessAbsent(err) != nil {
			return core.Fingerprint{}, err
		}
		inv.updateAt(at, func(known *state) { known.info, known.infoIsFresh = s.info, true })
	}
	return e.Fingerprint(m, s.info), nil
}

// CheckWeights returns an error if a Triton model's fingerprint does not identify its weights. The
// vLLM backend reads the name of the weights from model.json, which no API exposes, so the model
// configuration must also name them in a "model" parameter.
func (inv *Inventory) CheckWeights(ctx context.Context, at netip.AddrPort, model core.ModelName) error {
	ctx, cancel := inv.withTimeout(ctx, at, queryTimeout, requestsPerCheck)
	defer cancel()
	s := inv.at(at)
	if !s.addresses().HTTP.IsValid() {
		return nil
	}
	body, err := inv.get(ctx, at, "/v2/models/"+url.PathEscape(string(s.kserveName(model)))+"/config")
	if err != nil {
		return err
	}
	var config struct {
		Backend    string         `json:"backend"`
		Parameters map[string]any `json:"parameters"`
	}
	if err := json.Unmarshal(body, &config); err != nil {
		return err
	}
	if config.Backend == "vllm" && config.Parameters["model"] == nil {
		return errors.New(`the vLLM backend does not report its weights, so streams are not resumed; name the weights in a parameter "model" in config.pbtxt, or set resume: on if they change only with the model's version`)
	}
	return nil
}

// Canary makes a pod generate one token. Its results are those of [triton.Client.Canary]. A canary that could
// harm the pod is not sent, and is inconclusive.
func (inv *Inventory) Canary(ctx context.Context, pod core.Pod, model core.ModelName, text string) (core.ObservationKind, error) {
	s := inv.find(pod.ID)
	if pod.HTTP.IsValid() {
		observed, _, err := inv.client.Canary(ctx, pod.HTTP, s.kserveName(model), text)
		return observed, err
	}
	if err := s.canaryHarm(inv.requests(pod.ID)); err != nil {
		return 0, err
	}
	request, err := json.Marshal(map[string]any{"model": s.ownName(model), "prompt": text, "max_tokens": 1})
	if err != nil {
		return 0, err
	}
	body, observed, err := inv.client.Fetch(ctx, pod.OpenAI, s.server.Engine.PathOf("/v1/completions"), string(request))
	switch status := statusOf(err); {
	case status != 0 && status < 500, status == http.StatusNotImplemented:
		return 0, err // the model does not generate text, or the server limits its rate
	case status == http.StatusServiceUnavailable, status == engine.StatusOverloaded:
		return 0, err // the server is full; if it is down, its health checks tell
	case observed == core.SawTimeout && s.server.Engine.LoadsOnDemand:
		return 0, err
	case err != nil:
		return observed, err
	}
	var response struct {
		Choices []json.RawMessage `json:"choices"`
	}
	if json.Unmarshal(body, &response) != nil || len(response.Choices) == 0 {
		return core.SawNotReady, fmt.Errorf("pod %s returned a completion without choices", core.PlainAddr(pod.OpenAI))
	}
	return core.SawReady, nil
}
