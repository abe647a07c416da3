package gateway_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

type describingForwarder struct {
	recordingForwarder
	region core.RegionID
}

func (f *describingForwarder) Names() *names.Table {
	return names.Of(f.region,
		listing.Model{Name: "llama", Details: listing.Details{Root: "org/llama", MaxModelLen: 8192}},
		listing.Model{Name: "mistral", Details: listing.Details{MaxModelLen: 4096}},
	)
}

func (*describingForwarder) Statistics(context.Context) (modelstats.Report, error) {
	return modelstats.Report{Models: []modelstats.Model{
		{Name: "llama", Version: "1"}, {Name: "llama", Version: "2"}, {Name: "mistral", Version: "1"}, {Name: "unlisted", Version: "1"},
	}}, nil
}

// openDescribed returns a gateway, and the tokens of a key for all models and of one for llama.
func openDescribed(t *testing.T) (d *testGateway, all, one string) {
	keys, tokens := ring(t, keyring.Key{ID: "all"}, keyring.Key{ID: "one", Models: []core.ModelName{"llama"}})
	split := names.Route{Name: "split", Targets: []names.Target{{Model: "llama", Version: 2, Weight: 9}, {Model: "mistral", Weight: 1}}}
	return open(t, func(o *gateway.Options) {
		o.Forward, o.Policy.Keys, o.Policy.Routes = &describingForwarder{region: o.Region}, keys, []names.Route{split}
	}), tokens[0], tokens[1]
}

func TestModelListKeepsEngineFields(t *testing.T) {
	d, all, _ := openDescribed(t)
	for path, want := range map[string]string{
		"/v1/models":       `"owned_by":"rhumb","root":"org/llama","max_model_len":8192}`,
		"/v1/models/llama": `"owned_by":"rhumb","root":"org/llama","max_model_len":8192}`,
		"/v1/models/split": `"max_model_len":4096}`,
	} {
		if _, got := d.do("GET", path, "X-Api-Key", all); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s in it", path, got, want)
		}
	}
}

func TestStatisticsSelection(t *testing.T) {
	d, all, one := openDescribed(t)
	triton := inferencepb.NewGRPCInferenceServiceClient(d.grpcClient())
	for _, tt := range []struct{ token, path, model, version, want string }{
		{all, "/v2/models/stats", "", "", "llama 1, llama 2, mistral 1, "},
		{one, "/v2/models/stats", "", "", "llama 1, llama 2, "},
		{all, "/v2/models/llama/stats", "llama", "", "llama 1, llama 2, "},
		{all, "/v2/models/llama/versions/1/stats", "llama", "1", "llama 1, "},
		{all, "/v2/models/split/stats", "split", "", "llama 2, "},
	} {
		_, body := d.do("GET", tt.path, "X-Api-Key", tt.token)
		report, err := modelstats.Parse([]byte(body))
		var got strings.Builder
		for _, m := range report.Models {
			fmt.Fprintf(&got, "%s %s, ", m.Name, m.Version)
		}
		if got.String() != tt.want {
			t.Errorf("%s: got %s, %v; want %s", tt.path, body, err, tt.want)
		}

		ctx := metadata.AppendToOutgoingContext(t.Context(), "x-api-key", tt.token)
		response, err := triton.ModelStatistics(ctx, &inferencepb.ModelStatisticsRequest{Name: tt.model, Version: tt.version})
		got.Reset()
		for _, m := range response.GetModelStats() {
			fmt.Fprintf(&got, "%s %s, ", m.GetName(), m.GetVersion())
		}
		if got.String() != tt.want {
			t.Errorf("ModelStatistics(%q, %q): got %v, %v; want %s", tt.model, tt.version, response, err, tt.want)
		}
	}
	if res, _ := d.do("GET", "/v2/models/mistral/stats", "X-Api-Key", one); res.StatusCode != http.StatusForbidden {
		t.Errorf("another key's model: got %d, want 403", res.StatusCode)
	}
	if res, _ := d.do("GET", "/v2/models/stats"); res.StatusCode != http.StatusUnauthorized {
		t.Errorf("without a key: got %d, want 401", res.StatusCode)
	}
	if _, body := d.do("GET", "/v2/models/llama/versions/3/stats", "X-Api-Key", all); body != "forwarded" {
		t.Errorf("an unknown version: got %s, want the engine's answer", body)
	}
}

func TestHealthNeedsNoKeyAndMayBeAnExtraPath(t *testing.T) {
	if err := gateway.CheckExtraPath("/health"); err != nil {
		t.Error(err)
	}
	keys, _ := ring(t, keyring.Key{ID: "all"})
	d := open(t, func(o *gateway.Options) { o.Policy.Keys, o.Policy.ExtraPaths = keys, []string{"/health"} })
	for method, want := range map[string]int{"GET": http.StatusOK, "POST": http.StatusUnauthorized} {
		if res, _ := d.do(method, "/health"); res.StatusCode != want {
			t.Errorf("%s: got %d, want %d", method, res.StatusCode, want)
		}
	}
}
