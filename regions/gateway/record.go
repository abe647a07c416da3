package gateway

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// Tracer creates a span for each request that is forwarded or refused.
type Tracer interface {
	// Start begins the span of a request, and replaces the trace context in the request's headers
	// with that span's. It returns the trace ID, which is empty if the span is not sampled, and a
	// function that ends the span.
	Start(r *http.Request, now time.Time) (traceID string, end func(*usage.Record))
}

// begin gives a request its ID and span. It returns a copy of r whose context carries the record.
func (g *Gateway) begin(inbound *requestState, r *http.Request) *http.Request {
	inbound.id = usage.RequestID(r.Header[usage.IDHeader])
	inbound.rec.ID = inbound.id
	inbound.rec.Arrived = inbound.begun
	inbound.mover = moverOf(r)
	if g.opts.Tracer != nil {
		inbound.rec.TraceID, inbound.endSpan = g.opts.Tracer.Start(r, inbound.begun)
	}
	if rpc.IsCall(r) {
		inbound.rec.Progress = func(p meter.Progress) { g.recordProgress(inbound, p) }
	}
	return r.WithContext(meter.NewContext(r.Context(), &inbound.rec))
}

// describe fills in the fields of a record that identify the request.
func (g *Gateway) describe(inbound *requestState, rec *usage.Record) {
	rec.Time = g.opts.Now()
	rec.Took = usage.Duration(rec.Time.Sub(inbound.begun))
	rec.Key = keyLabel(inbound.key)
	rec.Client = inbound.client.String()
	rec.Route = cmp.Or(inbound.route.name, routeNone)
	rec.Team = g.tariffOf(inbound).team()
	rec.User = inbound.user
	rec.Model = clip(string(inbound.route.model))
	rec.RequestedModel = clip(string(cmp.Or(inbound.asked, inbound.route.model)))
	rec.Region = string(g.opts.Region)
	rec.SpilledFrom = string(inbound.spilled.From)
	rec.Status = inbound.status
	if rec.Pod != "" || rec.SpilledTo != "" { // after any provider
		rec.Provider = ""
		rec.Geography = g.servingGeography(rec)
	}
	if !inbound.countsTokens() {
		rec.Tokens = usage.Tokens{}
	}
}

// countsTokens reports whether this region counts the request's tokens. The one that accepted the client does if it can.
func (inbound *requestState) countsTokens() bool {
	return !inbound.isSpilledIn() || inbound.rec.Delegated
}

// maxLogged is the most bytes of a path or model name in a record. A valid request needs fewer.
const maxLogged = 512

func clip(text string) string { return text[:min(len(text), maxLogged)] }

// recordProgress records tokens apart from their request's own record: those of inferences that have finished on an
// open gRPC stream, or those of a background response.
func (g *Gateway) recordProgress(inbound *requestState, p meter.Progress) {
	t := p.Tokens
	rec := usage.Record{ID: inbound.id, TraceID: inbound.rec.TraceID, Outcome: usage.Open, Tokens: t}
	g.describe(inbound, &rec)
	g.countUse(inbound, &rec)
	if rec.Total() > 0 {
		g.charge(inbound, &rec, 0)
		inbound.reported = inbound.reported.Plus(t)
		inbound.reportedCost = inbound.reportedCost.Plus(rec.Cost)
	}
	if inbound.stream.enforces() {
		inbound.stream.settle(p)
	}
}

// modelLabel returns the request's model as a metric label. A model that no region or provider is known to have
// may be made up by the client, and gets the label otherModel.
func (g *Gateway) modelLabel(inbound *requestState) string {
	if inbound.route.model != "" && inbound.rec.SpilledTo == "" && inbound.resort == nil && inbound.names.Model(inbound.route.model) == nil {
		return otherModel
	}
	return string(inbound.route.model)
}

// record completes the record of a request that has ended, updates the metrics and writes the access
// log. Requests for unknown paths, and served requests without a model, such as frequent health
// checks, are logged only at debug level.
func (g *Gateway) record(inbound *requestState, r *http.Request) {
	rec := &inbound.rec.Record
	model := g.modelLabel(inbound)
	g.describe(inbound, rec)
	if inbound.rec.Declined {
		g.recordDeclined(inbound, r, model)
		return
	}
	if inbound.rec.IsCheck {
		g.logRequest(slog.LevelInfo, inbound, r)
		return
	}
	g.metrics.observe(rec.Route, model, inbound.key.Label(), inbound.status, time.Duration(rec.Took))
	if rpc.IsCall(r) {
		rec.GRPCStatus = "none"
		if code, ok := rpc.Answered(inbound.Header()); ok {
			rec.GRPCStatus = code.String()
			if code != rpc.OK && rec.Outcome == usage.Served {
				rec.Outcome = usage.Failed
				rec.Reason = "pod-error"
				if rec.Route != callStreamInfer { // earlier inferences on a stream still count
					rec.Tokens = usage.Tokens{}
				}
			}
		}
		g.metrics.calls.WithLabelValues(rec.Route, model, rec.GRPCStatus).Inc()
	}
	rec.Outcome = cmp.Or(rec.Outcome, usage.Served)
	unbilled := g.estimateUnseen(inbound)
	keep := inbound.route.model != ""
	refused := rec.Outcome == usage.Refused && (rec.Route != routeNone || rec.Status != http.StatusNotFound)
	if refused && rec.Total() == 0 {
		rec.Skipped, keep = g.refusals.Keep(rec.Time, rec.Key, rec.Status)
		if !keep {
			g.metrics.skipped.Inc()
		}
	}
	level := slog.LevelDebug
	if keep {
		level = slog.LevelInfo
		g.charge(inbound, rec, unbilled)
	}
	rec.Tokens = rec.Plus(inbound.reported) // the span and the log line describe the whole of a gRPC stream
	rec.Cost = rec.Cost.Plus(inbound.reportedCost)
	if keep || refused {
		g.remember(inbound, model, keep)
	}
	if keep && inbound.endSpan != nil {
		inbound.endSpan(rec)
	}
	if g.log.Enabled(context.Background(), level) {
		g.logRequest(level, inbound, r)
	}
}

// recordDeclined counts a spillover request that this region had no room for. The record of its own region lists the attempt.
func (g *Gateway) recordDeclined(inbound *requestState, r *http.Request, model string) {
	g.metrics.declined.WithLabelValues(model).Inc()
	if g.log.Enabled(context.Background(), slog.LevelDebug) {
		g.logRequest(slog.LevelDebug, inbound, r)
	}
}

// logRequest writes a line of the access log. It omits the query and headers, which may hold secrets.
func (g *Gateway) logRequest(level slog.Level, inbound *requestState, r *http.Request) {
	rec := &inbound.rec.Record
	attrs := append(make([]slog.Attr, 0, 28),
		slog.String("method", clip(r.Method)), slog.String("path", clip(r.URL.Path)), slog.String("route", rec.Route),
		slog.String("model", rec.Model), slog.Int("status", rec.Status), slog.Int64("bytes", inbound.bytes),
		slog.Duration("took", time.Duration(rec.Took)), slog.String("client", rec.Client), slog.String("key", rec.Key), slog.Bool("cut", !inbound.done),
		slog.String("request_id", rec.ID), slog.String("outcome", string(rec.Outcome)),
	)
	for _, a := range [...]struct{ key, value string }{
		{"grpc_status", rec.GRPCStatus}, {"reason", rec.Reason}, {"requested_model", clip(string(inbound.asked))}, {"pod", rec.Pod},
		{"spilled_to", rec.SpilledTo}, {"spilled_from", rec.SpilledFrom}, {"provider", rec.Provider},
		{"geography", rec.Geography}, {"trace_id", rec.TraceID}, {"error", clip(inbound.refusalText)},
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
	if rec.CachedEstimated {
		attrs = append(attrs, slog.Bool("cached_estimated", true))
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
func (inbound *requestState) refused(status int) {
	inbound.rec.Outcome = usage.Refused
	inbound.rec.Reason = inbound.Header().Get(proxy.ReasonHeader)
	if inbound.rec.Reason == "" {
		inbound.rec.Reason = statusName(status)
	}
}

func statusName(status int) string {
	return strings.ToLower(strings.ReplaceAll(http.StatusText(status), " ", "-"))
}
