package gateway

import (
	"cmp"
	"maps"
	"net/http"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/triton/inferencepb"
)

// stateFields are the fields of a request that tie it to one pod.
type stateFields struct {
	sequence, previousResponse, id string
	start, noStore, stop           bool
}

// set records one field or parameter of a request.
func (f *stateFields) set(key, value string) {
	switch key {
	case "sequence_id":
		f.sequence = value
	case "sequence_start":
		f.start = value == "true"
	case "previous_response_id":
		f.previousResponse = value
	case "store":
		f.noStore = value == "false"
	case "id":
		f.id = value
	case "stop":
		f.stop = value == "true"
	}
}

// messageField records one field of a ModelInferRequest.
func (f *stateFields) messageField(number int, content []byte) {
	const id, inputs = 3, 5 // the parameters are between them
	if number < id || number > inputs {
		return
	}
	var m inferencepb.ModelInferRequest
	field := protowire.AppendBytes(protowire.AppendTag(nil, protowire.Number(number), protowire.BytesType), content)
	if proto.Unmarshal(field, &m) != nil {
		return // the pod rejects it
	}
	f.id = cmp.Or(m.GetId(), f.id)
	for _, input := range m.GetInputs() {
		f.stop = f.stop || input.GetName() == "stop" && input.GetDatatype() == "BOOL"
	}
	for key, parameter := range m.GetParameters() {
		switch p := parameter.GetParameterChoice().(type) {
		case *inferencepb.InferParameter_BoolParam:
			f.set(key, strconv.FormatBool(p.BoolParam))
		case *inferencepb.InferParameter_Int64Param:
			f.set(key, strconv.FormatInt(p.Int64Param, 10))
		case *inferencepb.InferParameter_Uint64Param:
			f.set(key, strconv.FormatUint(p.Uint64Param, 10))
		case *inferencepb.InferParameter_StringParam:
			f.set(key, p.StringParam)
		}
	}
}

// of returns the state that the fields mean on a route.
func (f *stateFields) of(r route) regions.State {
	switch {
	case r.response != "":
		return regions.State{Kind: regions.StateResponse, ID: r.response}
	case r.name == routeResponses && !f.noStore:
		return regions.State{Kind: regions.StateResponse, ID: f.previousResponse, Creates: true}
	case r.frontend == regions.OpenAI && f.previousResponse != "":
		return regions.State{Kind: regions.StateResponse, ID: f.previousResponse}
	case r.frontend == regions.OpenAI, r.aside():
		return regions.State{}
	case f.sequence != "" && f.sequence != "0": // to Triton, both mean no sequence
		return regions.State{Kind: regions.StateSequence, ID: f.sequence, Creates: f.start}
	case f.id != "":
		return regions.State{Kind: regions.StateRequest, ID: f.id, Creates: !f.stop}
	default:
		return regions.State{}
	}
}

// findResponse serves a request that names a stored response but no model. It
// tries each model that the client's key allows.
func (g *Gateway) findResponse(v *visit, r *http.Request) {
	r.Body, r.ContentLength = http.NoBody, 0 // these routes take none
	for _, model := range g.opts.Models() {
		if !v.key.Allows(model) {
			continue
		}
		v.route.model = model
		w := &missFilter{ResponseWriter: v, header: http.Header{}}
		if g.opts.Forward.Forward(w, r, g.request(v, r)); !w.missed {
			return
		}
	}
	v.route.model = ""
	reply(v, r, &refusal{status: http.StatusNotFound, text: "no ready pod in this region has the response " + v.route.response})
}

// missFilter discards a 404 or a refusal by the proxy, and passes any other response.
type missFilter struct {
	http.ResponseWriter
	header http.Header
	missed bool
}

func (w *missFilter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *missFilter) Header() http.Header { return w.header }

func (w *missFilter) WriteHeader(status int) {
	if w.missed = status == http.StatusNotFound || w.header.Get(proxy.ReasonHeader) != ""; !w.missed {
		maps.Copy(w.ResponseWriter.Header(), w.header)
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *missFilter) Write(p []byte) (int, error) {
	if w.missed {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

func (w *missFilter) FlushError() error {
	if w.missed {
		return nil
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}
