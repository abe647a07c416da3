package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

// Probe sends an operator's test request to a pod, and returns the response's body. A pod without OpenAI's API gets a
// canary instead.
func (inv *Inventory) Probe(ctx context.Context, p backends.Probe) (body []byte, reply backends.Reply) {
	s := inv.find(core.PodID(p.Pod))
	pod := s.addresses()
	err := s.canaryHarm(inv.requests(pod.ID))
	switch {
	case errors.Is(err, errCanaryInterrupts):
	case pod.HTTP.IsValid() && inv.takesOnlyTensors(ctx, &s, core.ModelName(p.Model)):
		return nil, backends.Reply{Untested: backends.UntestedTensors}
	case pod.OpenAI.IsValid():
		p.Model = string(s.ownName(core.ModelName(p.Model)))
		contentType, request := p.Request()
		body, err = inv.client.Post(ctx, pod.OpenAI, s.server.Engine.PathOf(p.Path), contentType, request)
	case pod.HTTP.IsValid():
		var observed core.ObservationKind
		if observed, err = inv.Canary(ctx, pod, core.ModelName(p.Model), backends.Prompt); observed == 0 {
			return nil, backends.Reply{Untested: fmt.Sprintf("the model was not run (%v)", err)}
		}
	default:
		err = errors.New("the agent has no such pod")
	}
	if err != nil {
		return nil, backends.Reply{Status: statusOf(err), Error: err.Error()}
	}
	if metrics := s.server.Engine.Metrics; metrics.Generated != "" {
		page, _ := inv.get(ctx, cmp.Or(pod.Metrics, pod.OpenAI), metrics.Path) // any failure leaves the counter at 0
		gauges, _ := metrics.Parse(page)
		reply.Progress = gauges.Generated > 0
	}
	return body, reply
}

// takesOnlyTensors reports whether the metadata of a model on a KServe pod shows that.
func (inv *Inventory) takesOnlyTensors(ctx context.Context, s *state, model core.ModelName) bool {
	metadata, err := inv.get(ctx, s.pod.HTTP, "/v2/models/"+url.PathEscape(string(s.kserveName(model))))
	return err == nil && backends.TakesOnlyTensors(metadata)
}
