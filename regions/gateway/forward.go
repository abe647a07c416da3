package gateway

import (
	"cmp"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/rewrite"
	"github.com/rhumb-lb/rhumb/regions/gateway/modelroute"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// forward passes a request to the Forwarder. If the model cannot take the request and the request's
// route has a fallback, it then passes the request on for that model. Hosted providers come last.
func (g *Gateway) forward(d *accessPolicy, v *requestState, r *http.Request, req regions.Request) {
	route, fallback := v.routing.route, mayFallBack(v, req)
	v.resort = g.providersFor(v, &req, fallback)
	// Triton's HTTP routes name the model only in the path, so their body is copied only to send it twice.
	if route == nil && v.resort == nil && v.routing.stored.engine == "" && !g.omitsAdapter(v, r) || v.route.frontend == regions.HTTP && !fallback {
		g.opts.Forward.Forward(d.sealResponseIDs(v, v), r, req)
		return
	}
	var original *client.Body // nil for a gRPC stream
	stream := &watchedBody{ReadCloser: r.Body}
	if v.route.name == callStreamInfer {
		r.Body = stream
	} else {
		original = g.storedBody(r)
	}
	discard := func() {
		if original != nil {
			original.Forget() // the response may stream for a long time
			original.Release()
		}
	}
	if fallback {
		began := g.opts.Now()
		if wait := route.FallbackWait; wait > 0 {
			req.MaxWait = min(cmp.Or(req.MaxWait, wait), wait)
		}
		w := &missFilter{ResponseWriter: v, header: http.Header{}, passed: discard, isMiss: func(_ int, reason string) bool {
			return unavailable(reason) && !stream.used.Load()
		}}
		if g.forwardRewritten(d, v, w, r, req, original, func() {}); !w.missed {
			return
		}
		g.metrics.fallbacks.WithLabelValues(string(route.Name)).Inc()
		if v.maxWait > 0 {
			v.maxWait = max(1, v.maxWait-g.opts.Now().Sub(began))
		}
		g.serveBy(v, modelroute.Target{Model: route.Fallback})
		req = g.request(v, r)
	}
	if v.resort != nil {
		g.forwardOrResort(d, v, r, req, original, discard)
		return
	}
	g.forwardRewritten(d, v, v, r, req, original, discard)
}

// mayFallBack reports whether a request may go to its route's fallback. The key must list that model
// itself, and the request must not depend on state that the chosen model holds.
func mayFallBack(v *requestState, req regions.Request) bool {
	route, state := v.routing.route, req.State
	if route == nil || route.Fallback == "" || !v.key.Allows(route.Fallback) || v.routing.version != "" {
		return false
	}
	stateless := state.ID == "" || state.Kind == regions.StateRequest && state.Creates
	return stateless && !v.routing.target.Same(modelroute.Target{Model: route.Fallback})
}

// unavailable reports whether the reason for a refusal is that no pod could take the request.
func unavailable(reason string) bool {
	return reason == "no-pod" || reason == "unknown-model" || reason == "connect-timeout" || strings.HasPrefix(reason, "queue-")
}

// forwardRewritten forwards a copy of r that names the serving model and the engine's response ID. It
// calls copied when original is no longer needed.
func (g *Gateway) forwardRewritten(d *accessPolicy, v *requestState, w http.ResponseWriter, r *http.Request,
	req regions.Request, original *client.Body, copied func(),
) {
	r = r.WithContext(r.Context())
	u := *r.URL
	u.Path = v.route.path()
	r.URL = &u
	if original == nil {
		r.Body = struct {
			io.Reader
			io.Closer
		}{v.renameMessages(r.Body), r.Body}
	} else if original.Length() > 0 {
		addModel := g.omitsAdapter(v, r)
		body, err := client.Replace(r, g.bodyLimits(v), func(to io.Writer) error { return v.rewriteBody(to, original, r.Header, addModel) })
		if err != nil {
			no := &refusal{retry: 1}
			if no.status, no.reason, no.text = client.Describe(err); no.status == 0 {
				no.status, no.text = http.StatusBadRequest, "the model name in the body cannot be replaced: "+err.Error()
			}
			writeError(v, r, no)
			return
		}
		defer body.Release()
	}
	copied()
	g.opts.Forward.Forward(d.sealResponseIDs(w, v), r, req)
}

// rewriteBody copies a request's body with the serving model and the engine's response ID. addModel adds the
// model to a JSON body that names none.
func (v *requestState) rewriteBody(to io.Writer, from *client.Body, h http.Header, addModel bool) (err error) {
	model, boundary := string(v.route.model), v.formBoundary(h)
	switch {
	case v.route.frontend == regions.GRPC:
		_, err = io.Copy(to, v.renameMessages(from.Content()))
	case v.route.frontend == regions.HTTP: // the path names the model
		_, err = from.WriteTo(to)
	case boundary != "":
		err = rewrite.Form(to, from.Content(), boundary, model)
	default:
		edits := []rewrite.Edit{{Key: "model", Replace: func(string) string { return model }}}
		if id := v.routing.stored.engine; id != "" {
			edits = append(edits, rewrite.Edit{Key: "previous_response_id", Replace: func(string) string { return id }})
		}
		var object io.WriterTo = from
		if addModel {
			if object, err = rewrite.WithMember(from.Content(), "model", model); err != nil {
				return err
			}
		}
		_, err = object.WriteTo(&rewrite.JSON{To: to, Edits: edits})
	}
	return err
}

func (v *requestState) renameMessages(from io.Reader) io.Reader {
	return rewrite.Messages(from, string(v.routing.route.Name), string(v.route.model), versionOf(v.routing.target))
}

// watchedBody records whether any of a gRPC stream was read, after which it cannot go to another model.
type watchedBody struct {
	io.ReadCloser
	used atomic.Bool
}

func (b *watchedBody) Read(p []byte) (int, error) {
	b.used.Store(true)
	return b.ReadCloser.Read(p)
}

// missFilter is a ResponseWriter that discards a response if isMiss accepts its status and Rhumb-Reason,
// so that the caller can try another model.
type missFilter struct {
	http.ResponseWriter
	isMiss func(status int, reason string) bool
	passed func() // called when a response is passed on; may be nil

	header          http.Header
	missed, started bool
}

func (w *missFilter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *missFilter) Header() http.Header {
	if w.started && !w.missed {
		return w.ResponseWriter.Header() // for trailers
	}
	return w.header
}

func (w *missFilter) WriteHeader(status int) {
	if w.started || status < http.StatusOK {
		return
	}
	w.started, w.missed = true, w.isMiss(status, w.header.Get(proxy.ReasonHeader))
	if w.missed {
		return
	}
	if w.passed != nil {
		w.passed()
	}
	maps.Copy(w.ResponseWriter.Header(), w.header)
	w.ResponseWriter.WriteHeader(status)
}

func (w *missFilter) Write(p []byte) (int, error) {
	if w.WriteHeader(http.StatusOK); w.missed {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

func (w *missFilter) FlushError() error {
	if w.WriteHeader(http.StatusOK); w.missed {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}
