package proxy

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/tensors"
)

// This file counts the responses of Triton's text models that arrive in one piece.

const (
	// grpcPrefix is the size of a gRPC message's compression flag and length.
	grpcPrefix = 5
	// maxEdited is how many bytes of a response are held to remove token counts from it.
	maxEdited = 4 << 20

	// JSONSizeHeader gives the size of the JSON object in a message of Triton's HTTP API, if binary tensors follow it.
	JSONSizeHeader = "Inference-Header-Content-Length"
)

// isForTextModel reports whether the request is an inference on a KServe port, for a model with a profile.
func (x *exchange) isForTextModel() bool {
	name := x.route.Profile.Name
	return name != "" && name != resume.OpenAI().Name && x.req.Frontend != core.OpenAI && !x.req.NoSlot
}

// infersText reports whether it is such a request to the infer path.
func (x *exchange) infersText() bool {
	return x.isForTextModel() && strings.HasSuffix(x.in.URL.Path, "/infer")
}

// prepareCounting notes whether the response will begin with the prompt. If the model offers token counts that nothing
// else asks for, it prepares a body that asks for them.
func (x *exchange) prepareCounting() {
	if !x.isForTextModel() || x.fleet != nil || x.duplex() {
		return
	}
	if s := x.stream; s != nil && (s.object != nil || s.Refusal() == "") {
		return // the pod streams, which leaves the prompt out
	}
	body := x.meteredBody()
	var values tensors.Values
	var call *inferencepb.ModelInferRequest
	switch {
	case body == nil:
	case x.unaryCall():
		if call = new(inferencepb.ModelInferRequest); decodeMessage(body, call) {
			values = tensors.FromCall(call)
		}
	case x.infersText():
		values = tensors.FromInfer(body, jsonSize(x.in.Header), "inputs")
	case x.generates():
		values = tensors.FromGenerate(body)
	}
	profile := x.route.Profile
	x.expectEcho(values.Echo(modelconfig.Family(profile.Name), profile.OmitsPrompt))
	if !profile.Counted {
		return
	}
	switch missing := values.MissingCounts(); {
	case missing == nil:
	case x.unary():
		x.counting = &countingBody{added: missing, data: missing.AskGenerate(body)}
	case x.unaryCall():
		missing.AskCall(call)
		x.counting = &countingBody{added: missing, data: encodeMessage(call)}
	case x.infersText():
		asking, size := missing.AskInfer(body, jsonSize(x.in.Header))
		x.counting = &countingBody{added: missing, data: asking, jsonSize: size}
	}
}

// meteredBody returns the request's body, or nil if it is empty, too long or cannot be read.
func (x *exchange) meteredBody() []byte {
	if !x.body.Whole() || x.body.Length() > maxMeteredCall {
		return nil
	}
	return x.body.Bytes()
}

// expectEcho sets what is deducted from the response's output.
func (x *exchange) expectEcho(e tensors.Echo) {
	x.echo = e
	if x.unary() {
		x.echo = e.Escaped()
	}
}

// lacksEchoRule reports whether this region bills a response that may begin with the prompt, and has no profile to tell.
func (x *exchange) lacksEchoRule() bool { return x.generates() && x.route.Profile.Name == "" }

// omitsPromptSuffix follows the family in a response's usageHeader if the model does not repeat prompts by default.
const omitsPromptSuffix = ";omits-prompt"

// shareEcho describes the model to a region that has asked for that.
func (x *exchange) shareEcho(res *http.Response) {
	if !x.originAsks(echoUsage) || !x.isForTextModel() || res.StatusCode != http.StatusOK {
		return
	}
	rule := x.route.Profile.Name
	if x.route.Profile.OmitsPrompt {
		rule += omitsPromptSuffix
	}
	res.Header.Set(usageHeader, rule)
}

// learnEcho takes that description out of a peer's response.
func (x *exchange) learnEcho(h http.Header) {
	if !x.lacksEchoRule() || x.current.kind != retry.Peer {
		return
	}
	if family, omitsPrompt := strings.CutSuffix(h.Get(usageHeader), omitsPromptSuffix); family != "" {
		h.Del(usageHeader)
		x.expectEcho(tensors.FromGenerate(x.meteredBody()).Echo(modelconfig.Family(family), omitsPrompt))
	}
}

// hideCounts removes the counts that the client did not ask for from a response.
func (x *exchange) hideCounts(res *http.Response) {
	if x.counting == nil || x.originAsks(tensorUsage) || res.StatusCode != http.StatusOK {
		return
	}
	counts := x.counting.added
	edited := &editedBody{ReadCloser: res.Body}
	res.Body = edited
	if x.unaryCall() { // the response is read after its headers are sent, which must not announce its trailers
		edited.edit = func(body []byte) []byte {
			if m := new(inferencepb.ModelInferResponse); decodeMessage(body, m) {
				return encodeMessage(counts.HideInCall(m))
			}
			return body
		}
		return
	}
	edited.edit = func(body []byte) (out []byte) {
		if x.unary() {
			out = counts.HideInGenerate(body)
		} else {
			x.current.meterMessage() // while the header still describes the message
			var size int
			out, size = counts.HideInInfer(body, jsonSize(res.Header))
			updateJSONSize(res.Header, size)
		}
		if res.ContentLength > 0 {
			res.ContentLength -= int64(len(body) - len(out))
			res.Header.Set("Content-Length", strconv.FormatInt(res.ContentLength, 10))
		}
		return out
	}
	edited.load()
}

// meterMessage counts the infer response or the gRPC message that meterBody has kept.
func (a *attempt) meterMessage() {
	message := a.metering.message
	a.metering.message = nil
	if len(message) == 0 {
		return
	}
	if a.x.req.Frontend == core.GRPC {
		m := new(inferencepb.ModelInferResponse)
		if decodeMessage(message, m) {
			a.metering.tokens.Tensors(m)
		}
	} else if size, input, output := tensors.FromInfer(message, jsonSize(a.res.Header), "outputs").Output(); size > 0 {
		a.metering.tokens.Event(size)
		a.metering.tokens.Step(input, output)
	} else {
		a.metering.tokens.Body(message) // it may be incomplete, or have its text in another tensor
	}
}

// jsonSize returns the length of the JSON that precedes the binary data of an infer body, or 0.
func jsonSize(h http.Header) int {
	n, _ := strconv.Atoi(cmp.Or(heads.Get(h, JSONSizeHeader), "0")) // an error would be allocated
	return n
}

// updateJSONSize replaces that length, if the message has one.
func updateJSONSize(h http.Header, n int) {
	if jsonSize(h) > 0 {
		h.Set(JSONSizeHeader, strconv.Itoa(n))
	}
}

// describeInfer adjusts the headers of an infer request whose response is to be counted.
func (a *attempt) describeInfer(h http.Header) {
	if !a.x.infersText() {
		return
	}
	h["Accept-Encoding"] = []string{"identity"}
	if b, ok := a.sent.(*countingBody); ok {
		updateJSONSize(h, b.jsonSize)
	}
}

// decodeMessage decodes a body that is one uncompressed gRPC message.
func decodeMessage(body []byte, m proto.Message) bool {
	isOne := len(body) > grpcPrefix && body[0] == 0 && int(binary.BigEndian.Uint32(body[1:])) == len(body)-grpcPrefix
	return isOne && proto.Unmarshal(body[grpcPrefix:], m) == nil
}

func encodeMessage(m proto.Message) []byte {
	body, _ := proto.MarshalOptions{}.MarshalAppend(make([]byte, grpcPrefix), m) // the message was decoded, so it is valid
	binary.BigEndian.PutUint32(body[1:], uint32(len(body)-grpcPrefix))
	return body
}

// countingBody is a request body that asks for token counts.
type countingBody struct {
	added    tensors.Counts
	data     []byte
	jsonSize int // of an infer request
}

func (b *countingBody) Open(func()) io.ReadCloser { return io.NopCloser(bytes.NewReader(b.data)) }
func (b *countingBody) Length() int64             { return int64(len(b.data)) }
func (b *countingBody) Whole() bool               { return true }

// editedBody passes the first maxEdited bytes of a body through a function.
type editedBody struct {
	io.ReadCloser
	edit  func([]byte) []byte // nil once it has run
	start []byte              // the unread part of its result
	err   error               // what ended the body, if it has ended
}

func (b *editedBody) load() {
	if b.edit != nil {
		if b.start, b.err = io.ReadAll(io.LimitReader(b.ReadCloser, maxEdited)); b.err == nil && len(b.start) < maxEdited {
			b.err = io.EOF
		}
		b.start = b.edit(b.start)
		b.edit = nil
	}
}

func (b *editedBody) Read(p []byte) (int, error) {
	switch b.load(); {
	case len(b.start) > 0:
		n := copy(p, b.start)
		b.start = b.start[n:]
		return n, nil
	case b.err != nil:
		return 0, b.err
	default:
		return b.ReadCloser.Read(p)
	}
}
