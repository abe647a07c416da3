package gateway_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

var (
	extraEmbeddingPaths = []string{"/embed", "/embed_sparse", "/v2/embed", "/embedding", "/pooling", "/encode"}
	embeddingPaths      = append([]string{"/v1/embeddings", "/api/embed", "/api/embeddings"}, extraEmbeddingPaths...)
)

func TestOneNameNeverHasTheVectorsOfTwoModels(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	models := []core.ModelName{"small", "v1", "v2"}
	for range 200 {
		route := names.Route{Name: []core.ModelName{"alias", "v1"}[random.IntN(2)], Fallback: []core.ModelName{"", "small"}[random.IntN(2)]}
		for _, model := range models {
			if random.IntN(3) > 0 {
				route.Targets = append(route.Targets, names.Target{Model: model, Weight: random.IntN(3)})
			}
		}
		if route.Validate() != nil {
			continue
		}
		e := newEngines(t, gateway.Policy{ExtraPaths: extraEmbeddingPaths})
		e.setRoutes(route)
		for range 20 {
			clear(e.refuse)
			e.refuse[models[random.IntN(len(models))]] = "no-pod"
			e.send("", "POST "+embeddingPaths[random.IntN(len(embeddingPaths))], fmt.Sprintf(`{"model":%q,"input":"hi"}`, route.Name))
		}
		for _, req := range e.reqs {
			if req.Model != e.reqs[0].Model {
				t.Fatalf("%+v: embeddings went to %s and %s", route, e.reqs[0].Model, req.Model)
			}
		}
	}
}

func TestWhichModelsServeEmbeddings(t *testing.T) {
	fallback := names.Route{Name: "v1", Targets: []names.Target{{Model: "v1", Weight: 1}}, Fallback: "small"}
	for name, c := range map[string]struct {
		route      names.Route
		down       core.ModelName
		want, same string // without and with SameModel
	}{
		"a fallback":               {fallback, "v1", "503", "small"},
		"a split":                  {split("alias", 1, 1<<40), "", "400", "v2"},
		"a split of a model":       {split("v1", 1, 1<<40), "", "v1", "v2"},
		"a rollout that has ended": {split("v1", 0, 1), "", "v2", "v2"},
	} {
		for _, path := range embeddingPaths {
			e := newEngines(t, gateway.Policy{ExtraPaths: append([]string{"/v1/score"}, extraEmbeddingPaths...)})
			e.refuse[c.down] = "no-pod"
			body := fmt.Sprintf(`{"model":%q,"input":"hi"}`, c.route.Name)
			e.setRoutes(c.route)
			if got, other := e.served("", "POST "+path, body), e.served("", "POST /v1/score", body); got != c.want || other != c.same {
				t.Errorf("%s: %s gets %s, want %s; another path gets %s, want %s", name, path, got, c.want, other, c.same)
			}
			if refusal := e.send("", "POST "+path, body).Body.String(); c.want == "400" && !strings.Contains(refusal, "--same-model") {
				t.Errorf("%s: the refusal is %s", name, refusal)
			}
			route := c.route
			route.SameModel = true
			e.setRoutes(route)
			if got := e.served("", "POST "+path, body); got != c.same {
				t.Errorf("%s of the same model: %s gets %s, want %s", name, path, got, c.same)
			}
		}
	}
}
