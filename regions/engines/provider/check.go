package provider

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

// Backends returns the state of each model at each provider.
func (s *Set) Backends() (all []backends.Backend) {
	for _, p := range *s.byName.Load() {
		for model, h := range p.healthOf {
			b := backends.Backend{Provider: p.Name, Model: string(model), Health: h.report()}
			if s.isCapped(s.opts.Now(), p) {
				b.State = backends.Capped
			}
			all = append(all, b)
		}
	}
	return all
}

// Probe sends an operator's test request as it would a client's, but regardless of pauses and caps. It returns the
// response's body, or else what went wrong.
func (s *Set) Probe(ctx context.Context, probe backends.Probe) ([]byte, backends.Reply) {
	p := (*s.byName.Load())[probe.Provider]
	model := core.ModelName(probe.Model)
	if p == nil || p.Models[model] == "" {
		return nil, backends.Reply{Error: "the agent has no such provider and model"}
	}
	c := &Claim{set: s, need: new(Need), choice: &choice{provider: p, model: model, health: p.healthOf[model]}}
	var sent bytes.Buffer
	body := strings.NewReader(probe.Body())
	_ = c.WriteBody(&sent, io.NewSectionReader(body, 0, body.Size()), probe.Path == backends.ChatPath) // both are in memory
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, probe.Path, &sent)                      // the probe is valid
	var response []byte
	res, err := c.RoundTrip(req)
	if err == nil {
		response, err = io.ReadAll(io.LimitReader(res.Body, maxEvent))
		_ = res.Body.Close()
	}
	if err != nil {
		c.noteFailure(err.Error())
	}
	c.Done(s.opts.Now(), core.Outcome{End: core.EndServed})
	if failed := c.failure.Load(); failed != nil {
		return nil, backends.Reply{Status: failed.Status, Error: failed.String()}
	}
	return response, backends.Reply{}
}
