package inventory

import (
	"cmp"
	"context"
	"net/http"
	"net/url"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// inspectGenerative identifies KServe's own server with a generative model. It returns the zero Server for any other.
func (inv *Inventory) inspectGenerative(ctx context.Context, pod *core.Pod) (Server, error) {
	row := engine.Named(engine.KServe)
	at, isStated := cmp.Or(pod.OpenAI, pod.HTTP), pod.Engine == engine.KServe
	if mayBeDetected := pod.Engine == "" && at == pod.HTTP; !mayBeDetected && !isStated {
		return Server{}, nil
	}
	body, err := inv.get(ctx, at, row.PathOf(engine.ModelsPath))
	if responseStatus(err) == 0 {
		return Server{}, err
	}
	list, listErr := engine.ParseModels(body)
	switch {
	case isStated && listErr != nil:
		return Server{}, cmp.Or(err, listErr)
	case isStated:
	case len(list.Models) == 0:
		return Server{}, nil
	default:
		// An encoder is listed there too, but it also has tensors, and may have clients of /v2.
		_, err := inv.get(ctx, at, "/v2/models/"+url.PathEscape(string(list.Models[0].Name)))
		if status := responseStatus(err); status == 0 || status == http.StatusOK {
			return Server{}, err
		}
	}
	vllm := engine.Named(engine.VLLM).Metrics // one of its backends
	page, err := inv.get(ctx, at, vllm.Path)
	if responseStatus(err) == 0 {
		return Server{}, err
	}
	if vllm.AreOn(page) {
		row.Metrics = vllm
	}
	return Server{Engine: row, Models: list.Models, Unsupported: list.Unsupported, Unread: list.Unread}, nil
}
