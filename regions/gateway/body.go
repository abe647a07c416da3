package gateway

import (
	"cmp"
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// modelHeader names the model of a request whose path and body do not.
const modelHeader = "Rhumb-Model"

const (
	errTruncatedCall = peek.BodyError("the gRPC call ended before its first message was complete")
	errUnreadFields  = peek.BodyError("the body is no JSON object, or has too large or too deeply nested parameters to check")
)

// read receives the request body and extracts the fields that affect routing,
// wherever they are in the body.
func (g *Gateway) read(policy *accessPolicy, inbound *requestState, r *http.Request) error {
	limits := g.bodyLimits(inbound)
	var deadline time.Time // set by the client's timeout, if any
	if inbound.timeout > 0 {
		deadline = time.Now().Add(inbound.timeout)
	}
	// Over HTTP/2, a write deadline that expired during the upload would reset the stream.
	_ = inbound.deadlines.SetWriteDeadline(time.Time{})
	inbound.fields = policy.fieldsFor(inbound.key, inbound.class, inbound.route.frontend)
	inbound.fields.Own = inbound.route.ownFields()
	policy.tenancy.separate(inbound)
	inbound.seekUser(r.Header)
	var err error
	if inbound.route.name == callStreamInfer {
		limits.Until = deadline
		err = inbound.readStream(r, limits, g.checkLaterInput)
	} else {
		limits.Until = earliest(limits.Until, deadline)
		inbound.needsHashes = inbound.route.frontend != core.GRPC && g.needsHashes(inbound)
		err = inbound.readBody(r, limits)
	}
	inbound.takeUserFromBody()
	inbound.state.makeOwn(inbound.fields.Sequences, inbound.fields.RequestIDs)
	_ = inbound.deadlines.SetWriteDeadline(time.Now().Add(localWriteTimeout))
	if err == nil {
		return g.defaultModel(inbound, r)
	}
	inbound.Header().Set(proxy.RegionHeader, string(g.opts.Region))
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
	case errors.Is(err, peek.ErrEncoding) && inbound.route.frontend == core.GRPC:
		no.status = http.StatusNotImplemented
		no.accept = peek.Encodings
	}
	return no
}

// bodyLimits returns the limits for a request's body.
func (g *Gateway) bodyLimits(inbound *requestState) client.Limits {
	l := g.forwarder.BodyLimits()
	l.Sender = uint64(sender.Of(&core.Request{Key: keyLabel(inbound.key), Client: inbound.client}))
	return l
}

// readBody receives a request body and scans it for routing fields. gRPC
// streams use readStream instead.
func (inbound *requestState) readBody(r *http.Request, limits client.Limits) error {
	body, err := client.Read(r, http.NewResponseController(inbound), limits)
	if err != nil {
		return err
	}
	inbound.release = body.Release
	inbound.promptBytes = int(body.Length())
	switch {
	case inbound.route.frontend == core.GRPC:
		return inbound.readMessage(r, body, limits)
	case r.Method != http.MethodPost, inbound.route.response != "":
		return nil
	case inbound.route.takesForms():
		if boundary := peek.Boundary(r.Header.Get("Content-Type")); boundary != "" {
			boundary = actualBoundary(boundary, body.Content())
			// Rewriting the header ensures that the pod uses the same boundary.
			r.Header.Set("Content-Type", mime.FormatMediaType("multipart/form-data", map[string]string{"boundary": boundary}))
			inbound.isForm = true
			form, err := peek.ScanForm(body.Content(), boundary, inbound.fields.FormField())
			inbound.route.model = core.ModelName(form.Model)
			inbound.streams = form.Stream
			return err
		}
	}
	return inbound.readJSON(r, body, limits)
}

// readJSON scans a JSON body, and leaves r with what the engine may get. Few bodies need normalizing, so that is tried
// only after a refusal.
func (inbound *requestState) readJSON(r *http.Request, body *client.Body, limits client.Limits) error {
	noFields := inbound.fields
	noState := inbound.state
	if inbound.scanJSON(body) == nil {
		// With a JSON size of 0, the body is the only tensor of its model.
		isTensor := inbound.route.name == routeInfer && heads.Get(r.Header, proxy.JSONSizeHeader) == "0"
		if inbound.fields.Incomplete && inbound.isOneOfSeveral && !isTensor {
			return errUnreadFields
		}
		if inbound.fields.HasOwnID {
			inbound.restoreRequestIDs(r)
		}
		return inbound.dropControls(r, body, limits)
	}
	normal, err := inbound.replaceBody(r, limits, func(to io.Writer) error { return fields.Normalize(to, body, noFields.Own) })
	if err != nil {
		return err
	}
	inbound.fields = noFields
	inbound.state = noState
	if err := inbound.scanJSON(normal); err != nil {
		return err
	}
	return inbound.dropControls(r, normal, limits)
}

// replaceBody gives the request the body that write produces, and frees the one that it had.
func (inbound *requestState) replaceBody(r *http.Request, limits client.Limits, write func(io.Writer) error) (*client.Body, error) {
	body, err := client.Replace(r, limits, write)
	if err == nil {
		inbound.release()
		inbound.release = body.Release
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

func (inbound *requestState) scanJSON(body *client.Body) error {
	o := peek.Object{Keep: affinityPromptBytes, Triton: inbound.fields.Triton}
	var native ollamaFields
	o.Scalar = func(key, value string) {
		if o.Triton || !o.InParameters() {
			inbound.state.set(key, value)
			native.set(key, value)
		}
	}
	if inbound.route.name == routeInfer && (inbound.isOneOfSeveral || listsModels(inbound.key)) {
		o.Input = inbound.fields.RequireInput
	}
	if err := inbound.fields.ScanJSON(body, &o); err != nil && !o.Triton {
		return err
	}
	inbound.hasMedia = o.HasMedia
	inbound.rec.Shape = meter.Shape{Prompts: min(o.Prompts, fields.MaxCount), Samples: inbound.fields.Samples}
	if inbound.route.name != routeInfer {
		inbound.measureText(body)
		inbound.prompt = o.Prompt
	} else if inbound.state.id != "" && body.Length() <= maxDecoded {
		inbound.state.decodeInfer(body.Bytes())
	}
	switch {
	case o.Triton:
		inbound.fields.Incomplete = !o.Enough() && body.Length() > 0
		return nil // the path names the model, and binary tensors may follow the object
	case !o.Enough():
		return peek.BodyError("the body must be a JSON object, but it is empty or truncated")
	}
	inbound.route.model = core.ModelName(o.Model)
	inbound.streams = o.Stream
	if inbound.route.isOllama() {
		inbound.applyOllama(native)
	}
	return nil
}

// readMessage scans the message of a unary call, and leaves r with what the engine may get.
func (inbound *requestState) readMessage(r *http.Request, body *client.Body, limits client.Limits) error {
	m := inbound.newMessageScanner()
	if _, err := body.WriteTo(&m); err != nil {
		return err
	}
	if !m.Enough() {
		return errTruncatedCall
	}
	inbound.route.model = core.ModelName(m.Model)
	inbound.measureMessage(body.Content, body.Length()-messagePrefix)
	inbound.state.decodeMessage()
	namesSequence := (inbound.state.mentionsSequence || m.HasLargeParameter) && !inbound.fields.Sequences.IsShared()
	if m.HasID && !inbound.fields.RequestIDs.IsShared() {
		inbound.restoreRequestIDs(r)
	} else if !namesSequence {
		return nil
	}
	_, err := inbound.replaceBody(r, limits, func(to io.Writer) error {
		_, err := io.Copy(to, inbound.withOwnIDs(body.Content()))
		return err
	})
	return err
}

// defaultModel chooses the model of a request that names none: the region's only one, or else the key's. Single-model
// servers accept such requests, and the paths of Text Embeddings Inference have no model field.
func (g *Gateway) defaultModel(inbound *requestState, r *http.Request) error {
	switch {
	case inbound.route.model != "", inbound.route.asksStatistics():
		return nil
	case inbound.route.frontend == core.GRPC:
		return badRequest("the gRPC message must set model_name")
	case len(r.Header.Get(modelHeader)) > 255:
		return badHeader(modelHeader, "a model name of at most 255 bytes")
	}
	inbound.route.model = cmp.Or(inbound.spilled.Model, core.ModelName(r.Header.Get(modelHeader)))
	needsSearch := inbound.route.response != "" && len(inbound.names.Entries()) > 1
	if inbound.route.model != "" || needsSearch {
		return nil
	}
	if models := g.opts.Models(); len(models) == 1 {
		inbound.route.model = models[0]
	}
	keyHasOne := inbound.key != nil && len(inbound.key.Models) == 1 && inbound.route.response == ""
	if keyHasOne && (inbound.route.model == "" || !inbound.mayUse()) {
		inbound.route.model = inbound.key.Models[0]
		inbound.lacksModel = r.Method == http.MethodPost
	}
	if inbound.route.model == "" && inbound.route.response == "" {
		return g.unlessLoading(&refusal{
			status: http.StatusBadRequest, param: "model",
			text: `the request must name its model, as "model" in the body or in the header ` + modelHeader + ", or have a key for only one model",
		})
	}
	return nil
}
