package tracing

import (
	"net/http/httptest"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestAttributesFollowTheConventions(t *testing.T) {
	const infer = "/inference.GRPCInferenceService/ModelInfer"
	for _, c := range []struct {
		method, url string
		record      usage.Record
		failed      bool
		want        string // NAME=VALUE, where an empty value stands for an absent attribute
	}{
		{
			"POST", "https://llm.test:8443/v1/chat/completions?key=secret", usage.Record{Route: "chat", Status: 200}, false,
			"http.request.method=POST url.scheme=https url.path=/v1/chat/completions url.query= http.route=/v1/chat/completions network.protocol.version=1.1 " +
				"server.address=llm.test server.port=8443 http.response.status_code=200 gen_ai.operation.name=chat gen_ai.provider.name=openai error.type= rpc.method=",
		},
		{"POST", "/v1/messages", usage.Record{Route: "messages", Status: 502}, true, "gen_ai.provider.name=anthropic url.scheme=http error.type=502"},
		{"GET", "/v1/responses/resp_1/input_items", usage.Record{Route: "stored_response", Status: 404}, false, "http.route=/v1/responses/{id}/input_items"},
		{
			"POST", "/v2/models/m/versions/2/generate", usage.Record{Route: "generate", Status: 200}, false,
			"http.route=/v2/models/{model}/versions/{version}/generate gen_ai.provider.name=triton gen_ai.operation.name=text_completion",
		},
		{"BREW", "/pot", usage.Record{Route: "none", Status: 401}, false, "http.request.method=_OTHER http.request.method_original=BREW http.route="},
		{
			"POST", infer, usage.Record{Route: "model_infer", Status: 200, GRPCStatus: "UNAVAILABLE", Outcome: usage.Refused}, true,
			"rpc.system.name=grpc rpc.method=" + infer[1:] + " rpc.response.status_code=UNAVAILABLE error.type=UNAVAILABLE gen_ai.provider.name=triton",
		},
		{"POST", infer, usage.Record{Route: "model_infer", Status: 200, GRPCStatus: "INVALID_ARGUMENT", Outcome: usage.Failed}, false, "rpc.method_original="},
		{"POST", "/a.B/C", usage.Record{Route: "none", Status: 200, GRPCStatus: "UNIMPLEMENTED"}, true, "rpc.method=_OTHER rpc.method_original=a.B/C"},
	} {
		spans := tracetest.NewSpanRecorder()
		_, span := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("").Start(t.Context(), "")
		r := httptest.NewRequestWithContext(t.Context(), c.method, c.url, nil)
		describeRequest(span, r)
		describeResult(span, r.URL.Path, &c.record)
		span.End()
		ended, got := spans.Ended()[0], map[string]string{}
		for _, a := range ended.Attributes() {
			got[string(a.Key)] = a.Value.String()
		}
		for pair := range strings.FieldsSeq(c.want) {
			if name, want, _ := strings.Cut(pair, "="); got[name] != want {
				t.Errorf("%s: %s is %q, want %q", c.url, name, got[name], want)
			}
		}
		if failed := ended.Status().Code == codes.Error; failed != c.failed {
			t.Errorf("%s with %+v: the span's status is %v", c.url, c.record, ended.Status())
		}
	}
}
