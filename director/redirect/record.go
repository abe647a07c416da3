package redirect

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// maxLogged is the most bytes of a path or model name in the access log. A valid request needs fewer.
const maxLogged = 512

func clip(text string) string { return text[:min(len(text), maxLogged)] }

// record gives the response a request ID and writes the access log, with the same keys as a gateway.
// It omits the query and the headers, which may hold secrets. Floods of refusals are sampled, but
// rhumb_redirect_requests_total counts them all.
func (h *Handler) record(w http.ResponseWriter, r *http.Request, a outcome, start time.Time) {
	if a.location == "" && a.content != nil {
		return // a successful query of /v1/route, which clients poll and which is not an inference request
	}
	id := usage.RequestID(r.Header[usage.IDHeader])
	w.Header().Set(usage.IDHeader, id)
	level, result := slog.LevelInfo, usage.Refused
	var attrs []slog.Attr
	if a.location != "" {
		result = usage.Redirected
		attrs = append(attrs, slog.String("redirected_to", string(a.region)), slog.String("decision", a.decision))
	} else {
		attrs = append(attrs, slog.String("reason", strings.ReplaceAll(a.result, "_", "-")))
		if skipped, keep := h.refusals.Keep(h.opts.Now(), "", a.status); !keep {
			level = slog.LevelDebug
		} else if skipped > 0 {
			attrs = append(attrs, slog.Int("skipped", skipped))
		}
	}
	if !h.opts.Logger.Enabled(context.Background(), level) {
		return
	}
	h.opts.Logger.LogAttrs(context.Background(), level, "request", append([]slog.Attr{
		slog.String("method", clip(r.Method)), slog.String("path", clip(r.URL.Path)), slog.String("model", clip(string(a.model))),
		slog.Int("status", a.status), slog.Duration("took", time.Since(start)), slog.String("client", h.Client(r).String()),
		slog.String("request_id", id), slog.String("outcome", string(result)),
	}, attrs...)...)
}
