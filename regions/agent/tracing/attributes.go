package tracing

import (
	"cmp"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// other stands for a method that the server does not know.
const other = "_OTHER"

// maxText bounds the bytes of an attribute that a client controls.
const maxText = 512

var httpMethods = []string{
	http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete,
	http.MethodConnect, http.MethodOptions, http.MethodTrace,
}

// setTexts sets attributes from pairs of a name and a value, and omits empty values.
func setTexts(span trace.Span, pairs ...string) {
	for pair := range slices.Chunk(pairs, 2) {
		if value := pair[1]; value != "" {
			// OTLP requires UTF-8, and one invalid string from a client would fail the whole batch.
			span.SetAttributes(attribute.String(pair[0], strings.ToValidUTF8(value[:min(len(value), maxText)], "\uFFFD")))
		}
	}
}

// describeRequest sets the attributes of the HTTP conventions that the request determines. It omits the query,
// which may hold secrets.
func describeRequest(span trace.Span, r *http.Request) {
	method, original, scheme, version := r.Method, "", "http", strings.TrimPrefix(r.Proto, "HTTP/")
	if !slices.Contains(httpMethods, method) {
		method, original = other, method
	}
	if r.TLS != nil {
		scheme = "https"
	}
	if r.ProtoMajor == 2 {
		version = "2"
	}
	host, port, _ := net.SplitHostPort(r.Host) // both are empty if there is no port
	setTexts(span,
		"http.request.method", method, "http.request.method_original", original, "url.scheme", scheme, "url.path", r.URL.Path,
		"network.protocol.version", version, "server.address", cmp.Or(host, r.Host), "user_agent.original", r.UserAgent(),
	)
	if n, err := strconv.Atoi(port); err == nil {
		span.SetAttributes(attribute.Int("server.port", n))
	}
}

// operations maps routes to the operation names of the GenAI conventions. Other routes keep their names.
var operations = map[string]string{
	"responses": "chat", "messages": "chat",
	"completions": "text_completion", "generate": "text_completion", "generate_stream": "text_completion",
}

// describeResult copies the record of a request for the given path into its span.
func describeResult(span trace.Span, path string, rec *usage.Record) {
	operation := cmp.Or(operations[rec.Route], rec.Route)
	if rec.Outcome == usage.Refused {
		span.SetName(operation) // the client may have made up the model, and span names must be few
	} else {
		span.SetName(operation + " " + strings.ToValidUTF8(rec.Model, "\uFFFD"))
	}
	span.SetAttributes(
		attribute.Int("http.response.status_code", rec.Status), attribute.Int("rhumb.retries", rec.Retries), attribute.Int("rhumb.resumes", rec.Resumes),
		attribute.Float64("rhumb.queue_seconds", time.Duration(rec.Queue).Seconds()), attribute.Float64("rhumb.ttft_seconds", time.Duration(rec.TTFT).Seconds()),
	)
	route := routeTemplate(path, rec)
	setTexts(span,
		"http.route", route, "client.address", rec.Client, "error.type", rec.Reason,
		"gen_ai.operation.name", operation, "gen_ai.provider.name", provider(route, rec),
		"gen_ai.request.model", rec.RequestedModel, "gen_ai.response.model", rec.Model,
		"rhumb.request_id", rec.ID, "rhumb.key", rec.Key, "rhumb.outcome", string(rec.Outcome), "rhumb.pod", rec.Pod,
		"rhumb.spilled_to", rec.SpilledTo, "rhumb.spilled_from", rec.SpilledFrom, "rhumb.provider", rec.Provider,
	)
	if rec.GRPCStatus != "" {
		describeCall(span, path, rec)
	}
	if rec.Total() > 0 {
		span.SetAttributes(
			attribute.Int64("gen_ai.usage.input_tokens", rec.Input), attribute.Int64("gen_ai.usage.output_tokens", rec.Output),
			attribute.Int64("gen_ai.usage.cache_read.input_tokens", rec.Cached), attribute.Bool("rhumb.usage.estimated", rec.Estimated),
		)
	}
	if serverFailed(rec) {
		setTexts(span, "error.type", cmp.Or(rec.Reason, rec.GRPCStatus, strconv.Itoa(rec.Status)))
		span.SetStatus(codes.Error, rec.Reason)
	}
}

// describeCall sets the attributes of the RPC conventions.
func describeCall(span trace.Span, path string, rec *usage.Record) {
	method, original, status := strings.TrimPrefix(path, "/"), "", rec.GRPCStatus
	if rec.Route == "none" {
		method, original = other, method
	}
	if status == "none" { // the call was aborted
		status = ""
	}
	setTexts(span, "rpc.system.name", "grpc", "rpc.method", method, "rpc.method_original", original, "rpc.response.status_code", status)
}

// serverFaults are the gRPC statuses that the RPC conventions count as errors of the server.
var serverFaults = []string{
	rpc.Unknown.String(), rpc.DeadlineExceeded.String(), rpc.Unimplemented.String(), rpc.Internal.String(), rpc.Unavailable.String(), "DATA_LOSS",
}

// serverFailed reports whether a span is an error. By the conventions, it is not if the client was at fault.
func serverFailed(rec *usage.Record) bool {
	if rec.GRPCStatus != "" && rec.GRPCStatus != "none" && rec.GRPCStatus != rpc.OK.String() {
		return slices.Contains(serverFaults, rec.GRPCStatus)
	}
	return rec.Status >= http.StatusInternalServerError || rec.Outcome == usage.Interrupted || rec.Outcome == usage.Failed && rec.Status < http.StatusBadRequest
}

// routeTemplate returns path with placeholders for the parts that clients choose, or "" if it has no route.
func routeTemplate(path string, rec *usage.Record) string {
	parts := strings.Split(path, "/")
	switch {
	case rec.Route == "none" || rec.Route == "":
		return ""
	case len(parts) < 4 || rec.Route == "extra":
	case rec.Route == "list":
		return "/v1/models/{model}"
	case rec.Route == "stored_response":
		parts[3] = "{id}"
	case parts[2] == "models":
		if parts[3] = "{model}"; len(parts) > 5 && parts[4] == "versions" {
			parts[5] = "{version}"
		}
	}
	return strings.Join(parts, "/")
}

// provider names the API that the client used. The GenAI conventions allow that to differ from who runs the model.
func provider(route string, rec *usage.Record) string {
	switch {
	case rec.GRPCStatus != "", strings.HasPrefix(route, "/v2/models/"), strings.HasPrefix(route, "/v1/models/") && rec.Route != "list":
		return "triton"
	case strings.HasPrefix(route, "/v1/messages"):
		return "anthropic"
	default:
		return "openai"
	}
}
