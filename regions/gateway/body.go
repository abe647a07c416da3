package gateway

import (
	"cmp"
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/affinity"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/fields"
	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/internal/sender"
	"github.com/rhumb-lb/rhumb/regions/peek"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// modelHeader names the model of a request whose path and body do not.
const modelHeader = "Rhumb-Model"

const errTruncatedCall = peek.BodyError("the gRPC call ended before its first message was complete")

// read receives the request body and extracts the fields that affect routing,
// wherever they are in the body.
func (g *Gateway) read(d *accessPolicy, v *requestState, r *http.Request) error {
	limits := g.bodyLimits(v)
	var deadline time.Time // set by the client's timeout, if any
	if v.timeout > 0 {
		deadline = time.Now().Add(v.timeout)
	}
	// Over HTTP/2, a write deadline that expired during the upload would reset the stream.
	_ = v.deadlines.SetWriteDeadline(time.Time{})
	v.fields = d.fieldsFor(v.key, v.class, v.route.frontend)
	v.fields.Own = v.route.ownFields()
	v.seekUser(r.Header)
	var err error
	if v.route.name == callStreamInfer {
		limits.Until = deadline
		err = v.readStream(r, limits)
	} else {
		limits.Until = earliest(limits.Until, deadline)
		v.needsHashes = g.needsHashes(v)
		err = v.readBody(r, limits)
	}
	v.takeUserFromBody()
	_ = v.deadlines.SetWriteDeadline(time.Now().Add(localWriteTimeout))
	if err == nil {
		return g.defaultModel(v, r)
	}
	v.Header().Set(proxy.RegionHeader, string(g.opts.Region))
	no := &refusal{closeConn: true, retry: 1}
	switch no.status, no.reason, no.text = client.Describe(err); {
	case no.status == 0:
		return err
	case no.status == http.StatusServiceUnavailable:
		no.notStarted = true
		g.spoolFull.Do(func() {
			g.log.Warn("failed to store a large request body; TMPDIR must be writable and have free space", "error", err)
		})
	case errors.Is(err, client.ErrOverdue) && limits.Until.Equal(deadline):
		no.reason = "deadline"
	case errors.Is(err, peek.ErrEncoding) && v.route.frontend == regions.GRPC:
		no.status, no.accept = http.StatusNotImplemented, peek.Encodings
	}
	return no
}

// bodyLimits returns the limits for a request's body.
func (g *Gateway) bodyLimits(v *requestState) client.Limits {
	l := g.forwarder.BodyLimits()
	l.Sender = uint64(sender.Of(&regions.Request{Key: keyLabel(v.key), Client: v.client}))
	return l
}

// readBody receives a request body and scans it for routing fields. gRPC
// streams use readStream instead.
func (v *requestState) readBody(r *http.Request, limits client.Limits) error {
	body, err := client.Read(r, http.NewResponseController(v), limits)
	if err != nil {
		return err
	}
	v.release, v.promptBytes = body.Release, int(body.Length())
	switch {
	case v.route.frontend == regions.GRPC:
		return v.scanMessage(body)
	case r.Method != http.MethodPost, v.route.response != "":
		return nil
	case v.route.name == routeAudio, v.route.name == routeExtra:
		if boundary := peek.Boundary(r.Header.Get("Content-Type")); boundary != "" {
			boundary = actualBoundary(boundary, body.Content())
			// Rewriting the header ensures that the pod uses the same boundary.
			r.Header.Set("Content-Type", mime.FormatMediaType("multipart/form-data", map[string]string{"boundary": boundary}))
			v.isForm = true
			form, err := peek.ScanForm(body.Content(), boundary, v.fields.FormField())
			v.route.model, v.streams = regions.ModelName(form.Model), form.Stream
			return err
		}
	}
	return v.readJSON(r, body, limits)
}

// readJSON scans a JSON body, and leaves r with what the engine may get. Few bodies need normalizing, so that is tried
// only after a refusal.
func (v *requestState) readJSON(r *http.Request, body *client.Body, limits client.Limits) error {
	noFields, noState := v.fields, v.state
	if v.scanJSON(body) == nil {
		return v.dropControls(r, body, limits)
	}
	normal, err := v.replaceBody(r, limits, func(to io.Writer) error { return fields.Normalize(to, body, noFields.Own) })
	if err != nil {
		return err
	}
	v.fields, v.state = noFields, noState
	if err := v.scanJSON(normal); err != nil {
		return err
	}
	return v.dropControls(r, normal, limits)
}

// replaceBody gives the request the body that write produces, and frees the one that it had.
func (v *requestState) replaceBody(r *http.Request, limits client.Limits, write func(io.Writer) error) (*client.Body, error) {
	body, err := client.Replace(r, limits, write)
	if err == nil {
		v.release()
		v.release = body.Release
	}
	return body, err
}

// actualBoundary returns the multipart boundary that body really uses. After a
// redirect, Node's fetch encodes a form again with a new boundary but keeps the
// old Content-Type header.
func actualBoundary(declared string, body io.Reader) string {
	const prefix = "----formdata-undici-"
	if !strings.HasPrefix(declared, prefix) {
		return declared
	}
	head, _ := io.ReadAll(io.LimitReader(body, 74)) // "--", a boundary of up to 70 bytes (RFC 2046), CRLF
	if line, _, ok := strings.Cut(string(head), "\r\n"); ok && strings.TrimRight(line, "0123456789") == "--"+prefix {
		return line[2:]
	}
	return declared
}

func (v *requestState) scanJSON(body *client.Body) error {
	o := peek.Object{Keep: affinity.PromptBytes, Triton: v.fields.Triton}
	var native ollamaFields
	o.Scalar = func(key, value string) {
		if o.Triton || !o.InParameters() {
			v.state.set(key, value)
			native.set(key, value)
		}
	}
	if err := v.fields.ScanJSON(body, &o); err != nil && !o.Triton {
		return err
	}
	v.rec.Shape = meter.Shape{Prompts: min(o.Prompts, fields.MaxCount), Samples: v.fields.Samples}
	if v.route.name != routeInfer {
		v.measureText(body)
		v.prompt = o.Prompt
	} else if v.state.id != "" && body.Length() <= maxDecoded {
		v.state.decodeInfer(body.Bytes())
	}
	switch {
	case o.Triton:
		v.fields.Incomplete = !o.Enough() && body.Length() > 0
		return nil // the path names the model, and binary tensors may follow the object
	case !o.Enough():
		return peek.BodyError("the body must be a JSON object, but it is empty or truncated")
	}
	v.route.model, v.streams = regions.ModelName(o.Model), o.Stream
	if v.route.isOllama() {
		v.applyOllama(native)
	}
	return nil
}

func (v *requestState) scanMessage(body *client.Body) error {
	m := peek.Messages{Field: v.state.messageField}
	if _, err := body.WriteTo(&m); err != nil {
		return err
	}
	if !m.Enough() {
		return errTruncatedCall
	}
	v.route.model = regions.ModelName(m.Model)
	v.measureMessage(body.Content, body.Length()-messagePrefix)
	v.state.decodeMessage()
	return nil
}

// defaultModel chooses the model of a request that names none. Single-model
// servers accept such requests, and llama.cpp's /tokenize has no model field.
func (g *Gateway) defaultModel(v *requestState, r *http.Request) error {
	switch {
	case v.route.model != "", v.route.asksStatistics():
		return nil
	case v.route.frontend == regions.GRPC:
		return badRequest("the gRPC message must set model_name")
	case len(r.Header.Get(modelHeader)) > 255:
		return badHeader(modelHeader, "a model name of at most 255 bytes")
	}
	v.route.model = cmp.Or(v.spilled.Model, regions.ModelName(r.Header.Get(modelHeader)))
	needsSearch := v.route.response != "" && len(v.names.Entries()) > 1
	if models := g.opts.Models(); v.route.model == "" && len(models) == 1 && !needsSearch {
		v.route.model = models[0]
	}
	if v.route.model == "" && v.route.response == "" {
		return g.unlessLoading(&refusal{
			status: http.StatusBadRequest, param: "model",
			text: `the request must name its model, as "model" in the body or in the header ` + modelHeader,
		})
	}
	return nil
}
