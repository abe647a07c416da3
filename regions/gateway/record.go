package gateway

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/rpc"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// Tracer creates a span for each request that is forwarded or refused.
type Tracer interface {
	// Start begins the span of a request, and replaces the trace context in the request's headers
	// with that span's. It returns the trace ID, which is empty if the span is not sampled, and a
	// function that ends the span.
	Start(r *http.Request, now time.Time) (traceID string, end func(*usage.Record))
}

// begin gives a request its ID and span. It returns a copy of r whose context carries the record.
func (g *Gateway) begin(v *requestState, r *http.Request) *http.Request {
	v.id = usage.RequestID(r.Header[usage.IDHeader])
	v.rec.ID, v.rec.Arrived, v.mover = v.id, v.begun, moverOf(r)
	if g.opts.Tracer != nil {
		v.rec.TraceID, v.endSpan = g.opts.Tracer.Start(r, v.begun)
	}
	if rpc.IsCall(r) {
		v.rec.Progress = func(p meter.Progress) { g.recordProgress(v, p) }
	}
	return r.WithContext(meter.NewContext(r.Context(), &v.rec))
}

// describe fills in the fields of a record that identify the request.
func (g *Gateway) describe(v *requestState, rec *usage.Record) {
	rec.Time = g.opts.Now()
	rec.Took = usage.Duration(rec.Time.Sub(v.begun))
	rec.Key, rec.Client, rec.Route = keyLabel(v.key), v.client.String(), cmp.Or(v.route.name, routeNone)
	rec.Team = g.tariffOf(v).team()
	rec.User = v.user
	rec.Model, rec.RequestedModel = clip(string(v.route.model)), clip(string(cmp.Or(v.asked, v.route.model)))
	rec.Region, rec.SpilledFrom, rec.Status = string(g.opts.Region), string(v.spilled.From), v.status
	if rec.Pod != "" || rec.SpilledTo != "" { // after any provider
		rec.Provider, rec.Geography = "", g.servingGeography(rec)
	}
	if !v.countsTokens() {
		rec.Tokens = usage.Tokens{}
	}
}

// countsTokens reports whether this region counts the request's tokens. The one that accepted the client does if it can.
func (v *requestState) countsTokens() bool { return v.spilled.From == "" || v.rec.Delegated }

// maxLogged is the most bytes of a path or model name in a record. A valid request needs fewer.
const maxLogged = 512

func clip(text string) string { return text[:min(len(text), maxLogged)] }

// recordProgress records tokens apart from their request's own record: those of inferences that have finished on an
// open gRPC stream, or those of a background response.
func (g *Gateway) recordProgress(v *requestState, p meter.Progress) {
	t := p.Tokens
	rec := usage.Record{ID: v.id, TraceID: v.rec.TraceID, Outcome: usage.Open, Tokens: t}
	if g.describe(v, &rec); rec.Total() > 0 {
		g.charge(v, &rec, 0)
		v.reported, v.reportedCost = v.reported.Plus(t), v.reportedCost.Plus(rec.Cost)
	}
	if v.stream.enforces() {
		v.stream.settle(p)
	}
}

// modelLabel returns the request's model as a metric label. A model that no region or provider is known to have
// may be made up by the client, and gets the label otherModel.
func (g *Gateway) modelLabel(v *requestState) string {
	if v.route.model != "" && v.rec.SpilledTo == "" && v.resort == nil && v.names.Model(v.route.model) == nil {
		return otherModel
	}
	return string(v.route.model)
}

// record completes the record of a request that has ended, updates the metrics and writes the access
// log. Requests for unknown paths, and served requests without a model, such as frequent health
// checks, are logged only at debug level.
func (g *Gateway) record(v *requestState, r *http.Request) {
	rec, model := &v.rec.Record, g.modelLabel(v)
	g.describe(v, rec)
	if v.rec.Declined {
		g.recordDeclined(v, r, model)
		return
	}
	g.metrics.observe(rec.Route, model, v.key.Label(), v.status, time.Duration(rec.Took))
	if rpc.IsCall(r) {
		rec.GRPCStatus = "none"
		if code, ok := rpc.Answered(v.Header()); ok {
			rec.GRPCStatus = code.String()
			if code != rpc.OK && rec.Outcome == usage.Served {
				rec.Outcome, rec.Reason = usage.Failed, "pod-error"
				if rec.Route != callStreamInfer { // earlier inferences on a stream still count
					rec.Tokens = usage.Tokens{}
				}
			}
		}
		g.metrics.calls.WithLabelValues(rec.Route, model, rec.GRPCStatus).Inc()
	}
	rec.Outcome = cmp.Or(rec.Outcome, usage.Served)
	unbilled := g.estimateUnseen(v)
	keep := v.route.model != ""
	refused := rec.Outcome == usage.Refused && (rec.Route != routeNone || rec.Status != http.StatusNotFound)
	if refused && rec.Total() == 0 {
		if rec.Skipped, keep = g.refusals.Keep(rec.Time, rec.Key, rec.Status); !keep {
			g.metrics.skipped.Inc()
		}
	}
	level := slog.LevelDebug
	if keep {
		level = slog.LevelInfo
		g.charge(v, rec, unbilled)
	}
	rec.Tokens = rec.Plus(v.reported) // the span and the log line describe the whole of a gRPC stream
	rec.Cost = rec.Cost.Plus(v.reportedCost)
	if keep || refused {
		g.remember(v, model, keep)
	}
	if keep && v.endSpan != nil {
		v.endSpan(rec)
	}
	if g.log.Enabled(context.Background(), level) {
		g.logRequest(level, v, r)
	}
}

// recordDeclined counts a spillover request that this region had no room for. The record of its own region lists the attempt.
func (g *Gateway) recordDeclined(v *requestState, r *http.Request, model string) {
	g.metrics.declined.WithLabelValues(model).Inc()
	if g.log.Enabled(context.Background(), slog.LevelDebug) {
		g.logRequest(slog.LevelDebug, v, r)
	}
}

// logRequest writes a line of the access log. It omits the query and headers, which may hold secrets.
func (g *Gateway) logRequest(level slog.Level, v *requestState, r *http.Request) {
	rec := &v.rec.Record
	attrs := append(make([]slog.Attr, 0, 28),
		slog.String("method", clip(r.Method)), slog.String("path", clip(r.URL.Path)), slog.String("route", rec.Route),
		slog.String("model", rec.Model), slog.Int("status", rec.Status), slog.Int64("bytes", v.bytes),
		slog.Duration("took", time.Duration(rec.Took)), slog.String("client", rec.Client), slog.String("key", rec.Key), slog.Bool("cut", !v.done),
		slog.String("request_id", rec.ID), slog.String("outcome", string(rec.Outcome)),
	)
	for _, a := range [...]struct{ key, value string }{
		{"grpc_status", rec.GRPCStatus}, {"reason", rec.Reason}, {"requested_model", clip(string(v.asked))}, {"pod", rec.Pod},
		{"spilled_to", rec.SpilledTo}, {"spilled_from", rec.SpilledFrom}, {"provider", rec.Provider},
		{"geography", rec.Geography}, {"trace_id", rec.TraceID}, {"error", clip(v.refusalText)},
	} {
		if a.value != "" {
			attrs = append(attrs, slog.String(a.key, a.value))
		}
	}
	if rec.Pod != "" || rec.SpilledTo != "" || rec.Provider != "" || rec.Queue > 0 {
		attrs = append(attrs, slog.Duration("queue", time.Duration(rec.Queue)), slog.Duration("ttft", time.Duration(rec.TTFT)),
			slog.Int("retries", rec.Retries), slog.Int("resumes", rec.Resumes))
	}
	if rec.Total() > 0 {
		attrs = append(attrs, slog.Int64("input_tokens", rec.Input), slog.Int64("cached_tokens", rec.Cached),
			slog.Int64("output_tokens", rec.Output), slog.Bool("estimated", rec.Estimated))
	}
	if rec.Skipped > 0 {
		attrs = append(attrs, slog.Int("skipped", rec.Skipped))
	}
	line := slog.NewRecord(time.Now(), level, "request", 0) // Logger.LogAttrs would walk the stack for the caller
	line.AddAttrs(attrs...)
	_ = g.log.Handler().Handle(context.Background(), line) // there is nowhere to report an error
}

// refused notes in the record that the gateway itself rejected the request with the given status.
// The reason is the one sent to the client or, if there is none, the name of the status.
func (v *requestState) refused(status int) {
	v.rec.Outcome, v.rec.Reason = usage.Refused, v.Header().Get(proxy.ReasonHeader)
	if v.rec.Reason == "" {
		v.rec.Reason = statusName(status)
	}
}

func statusName(status int) string {
	return strings.ToLower(strings.ReplaceAll(http.StatusText(status), " ", "-"))
}
