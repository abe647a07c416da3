package conformance

import (
	"strings"
	"testing"
)

// testcase is an exchange with a server. Its transcript must be the same for real Triton and the
// simulator.
type testcase struct {
	name string
	run  func(t *testing.T, tg target) string
}

// httpCase returns a case that sends requests one at a time on a single connection, then checks
// whether the connection is still usable.
func httpCase(name string, requests ...string) testcase {
	return testcase{name, func(t *testing.T, tg target) string {
		return sendRequests(t, tg.http, requests...)
	}}
}

func sendRequests(t *testing.T, addr string, requests ...string) string {
	w := dial(t, addr)
	for _, r := range requests {
		w.request(r)
	}
	w.alive()
	return w.transcript.String()
}

// request sends a request and reads its response.
func (w *wire) request(raw string) {
	w.send(raw)
	method, _, _ := strings.Cut(raw, " ")
	w.readResponse(method)
}

const (
	generate = "/v2/models/llama/generate"
	stream   = "/v2/models/llama/generate_stream"
	infer    = "/v2/models/trt/infer"
)

// inputs makes the body of an infer request from the JSON of its inputs.
func inputs(rows ...string) string { return `{"id":"42","inputs":[` + strings.Join(rows, ",") + `]}` }

const (
	hello  = `{"name":"text_input","shape":[1],"datatype":"BYTES","data":["Hello"]}`
	three  = `{"name":"max_tokens","shape":[1],"datatype":"INT32","data":[3]}`
	silent = `{"name":"exclude_input_in_output","shape":[1],"datatype":"BOOL","data":[true]}`
)

var healthCases = []testcase{
	httpCase("health: live", get("/v2/health/live")),
	httpCase("health: ready", get("/v2/health/ready")),
	httpCase("health: live by POST", post("/v2/health/live", "")),
	httpCase("health: ready by POST with a body", post("/v2/health/ready", "{}")),
	httpCase("health: live by HEAD", "HEAD /v2/health/live HTTP/1.1\r\nHost: triton\r\n\r\n"),
	httpCase("health: trailing slash", get("/v2/health/live/")),
	httpCase("health: bare", get("/v2/health")),
	httpCase("health: query is ignored", get("/v2/health/ready?x=1")),
	httpCase("ready: model", get("/v2/models/llama/ready")),
	httpCase("ready: version", get("/v2/models/llama/versions/1/ready")),
	httpCase("ready: unknown model", get("/v2/models/nope/ready")),
	httpCase("ready: unknown version", get("/v2/models/llama/versions/3/ready")),
	httpCase("ready: version is no number", get("/v2/models/llama/versions/x/ready")),
	httpCase("ready: version zero", get("/v2/models/llama/versions/0/ready")),
	httpCase("ready: version beyond any integer", get("/v2/models/llama/versions/99999999999999999999/ready")),
	httpCase("ready: never loaded", get("/v2/models/spare/ready")),
	httpCase("ready: never loaded, version", get("/v2/models/spare/versions/1/ready")),
	httpCase("ready: by POST", post("/v2/models/llama/ready", "")),
	httpCase("ready: escaped name", get("/v2/models/ll%61ma/ready")),
	httpCase("route: unknown", get("/v3")),
	httpCase("route: root", get("/")),
	httpCase("route: metrics are elsewhere", get("/metrics")),
	httpCase("route: unknown verb of a model", get("/v2/models/llama/nonsense")),
	httpCase("route: models without a name", get("/v2/models")),
	httpCase("route: two slashes", get("//v2/health/live")),
	httpCase("route: PUT", "PUT /v2/models/llama/infer HTTP/1.1\r\nHost: triton\r\nContent-Length: 0\r\n\r\n"),
	httpCase("route: OPTIONS", "OPTIONS /v2 HTTP/1.1\r\nHost: triton\r\n\r\n"),
}

var metadataCases = []testcase{
	httpCase("metadata: server", get("/v2")),
	httpCase("metadata: server by POST", post("/v2", "")),
	httpCase("metadata: server, trailing slash", get("/v2/")),
	httpCase("metadata: decoupled model", get("/v2/models/llama")),
	httpCase("metadata: version", get("/v2/models/llama/versions/1")),
	httpCase("metadata: ensemble", get("/v2/models/trt")),
	httpCase("metadata: unknown model", get("/v2/models/nope")),
	httpCase("metadata: unknown version", get("/v2/models/llama/versions/3")),
	httpCase("metadata: never loaded", get("/v2/models/spare")),
	httpCase("metadata: by POST", post("/v2/models/llama", "")),
	httpCase("config: unknown model", get("/v2/models/nope/config")),
	httpCase("config: unknown version", get("/v2/models/llama/versions/3/config")),
	httpCase("config: by POST", post("/v2/models/llama/config", "")),
	httpCase("stats: unknown model", get("/v2/models/nope/stats")),
	httpCase("stats: unknown version", get("/v2/models/llama/versions/3/stats")),
	httpCase("stats: never loaded", get("/v2/models/spare/stats")),
	httpCase("stats: by POST", post("/v2/models/stats", "")),
	httpCase("settings: trace", get("/v2/trace/setting")),
	httpCase("settings: trace of a model", get("/v2/models/llama/trace/setting")),
	httpCase("settings: trace of an unknown model", get("/v2/models/nope/trace/setting")),
	httpCase("settings: log", get("/v2/logging")),
	httpCase("memory: status", get("/v2/systemsharedmemory/status")),
	httpCase("memory: status of a region", get("/v2/systemsharedmemory/region/x/status")),
	httpCase("memory: register", post("/v2/systemsharedmemory/region/x/register", `{"key":"x","byte_size":1}`)),
	httpCase("memory: CUDA status", get("/v2/cudasharedmemory/status")),
}

var inferCases = []testcase{
	httpCase("infer: ok", post(infer, inputs(hello, three, silent))),
	httpCase("infer: without an id", post(infer, `{"inputs":[`+hello+`,`+three+`]}`)),
	httpCase("infer: version", post("/v2/models/trt/versions/1/infer", inputs(hello, three))),
	httpCase("infer: chosen outputs", post(infer, strings.TrimSuffix(inputs(hello, three), "}")+`,"outputs":[{"name":"text_output"}]}`)),
	httpCase("infer: unknown output", post(infer, strings.TrimSuffix(inputs(hello, three), "}")+`,"outputs":[{"name":"nope"}]}`)),
	httpCase("infer: two on a connection", post(infer, inputs(hello, three)), post(infer, inputs(hello, three))),
	httpCase("infer: by GET", get(infer)),
	httpCase("infer: unknown model", post("/v2/models/nope/infer", inputs(hello))),
	httpCase("infer: unknown version", post("/v2/models/trt/versions/3/infer", inputs(hello))),
	httpCase("infer: decoupled model", post("/v2/models/llama/infer", inputs(hello))),
	httpCase("infer: empty body", post(infer, "")),
	httpCase("infer: no JSON", post(infer, "nonsense")),
	httpCase("infer: cut JSON", post(infer, `{"inputs":[`)),
	httpCase("infer: JSON and more", post(infer, inputs(hello, three)+" x")),
	httpCase("infer: array", post(infer, `[1]`)),
	httpCase("infer: empty object", post(infer, `{}`)),
	httpCase("infer: no inputs", post(infer, `{"inputs":[]}`)),
	httpCase("infer: inputs is no array", post(infer, `{"inputs":7}`)),
	httpCase("infer: missing input", post(infer, inputs(hello))),
	httpCase("infer: other missing input", post(infer, inputs(three))),
	httpCase("infer: unknown input", post(infer, inputs(hello, three, `{"name":"nope","shape":[1],"datatype":"INT32","data":[1]}`))),
	httpCase("infer: input twice", post(infer, inputs(hello, hello, three))),
	httpCase("infer: input without name", post(infer, inputs(`{"shape":[1],"datatype":"BYTES","data":["x"]}`))),
	httpCase("infer: input without shape", post(infer, inputs(`{"name":"text_input","datatype":"BYTES","data":["x"]}`, three))),
	httpCase("infer: input without type", post(infer, inputs(`{"name":"text_input","shape":[1],"data":["x"]}`, three))),
	httpCase("infer: input without data", post(infer, inputs(`{"name":"text_input","shape":[1],"datatype":"BYTES"}`, three))),
	httpCase("infer: other type than the model's", post(infer, inputs(hello, `{"name":"max_tokens","shape":[1],"datatype":"FP32","data":[3]}`))),
	httpCase("infer: unknown type", post(infer, inputs(`{"name":"text_input","shape":[1],"datatype":"TEXT","data":["x"]}`, three))),
	httpCase("infer: data of another type", post(infer, inputs(`{"name":"text_input","shape":[1],"datatype":"BYTES","data":[7]}`, three))),
	httpCase("infer: text for a number", post(infer, inputs(hello, `{"name":"max_tokens","shape":[1],"datatype":"INT32","data":["x"]}`))),
	httpCase("infer: text for a boolean", post(infer, inputs(hello, three, `{"name":"stream","shape":[1],"datatype":"BOOL","data":["x"]}`))),
	httpCase("infer: other shape than the model's", post(infer, inputs(`{"name":"text_input","shape":[2],"datatype":"BYTES","data":["x","y"]}`, three))),
	httpCase("infer: one dimension more", post(infer, inputs(`{"name":"text_input","shape":[1,1],"datatype":"BYTES","data":["x"]}`, three))),
	httpCase("infer: fewer data than shape", post(infer, inputs(`{"name":"text_input","shape":[1],"datatype":"BYTES","data":[]}`, three))),
	httpCase("infer: more data than shape", post(infer, inputs(`{"name":"text_input","shape":[1],"datatype":"BYTES","data":["x","y"]}`, three))),
	httpCase("infer: id is a number", post(infer, `{"id":7,"inputs":[`+hello+`,`+three+`]}`)),
	httpCase("infer: parameters is no object", post(infer, `{"inputs":[`+hello+`,`+three+`],"parameters":7}`)),
	httpCase("infer: parameter is an object", post(infer, `{"inputs":[`+hello+`,`+three+`],"parameters":{"a":{}}}`)),
	httpCase("infer: model refuses", post(infer, inputs(hello, `{"name":"max_tokens","shape":[1],"datatype":"INT32","data":[0]}`))),
	httpCase("infer: header length is no number", post(infer, inputs(hello, three), "Inference-Header-Content-Length: x")),
	httpCase("infer: header length beyond the body", post(infer, inputs(hello, three), "Inference-Header-Content-Length: 100000")),
	httpCase("infer: header length of the whole body", post(infer, inputs(hello, three), headerLength(inputs(hello, three)))),
	httpCase("infer: binary input", binaryInput("\x05\x00\x00\x00Hello")),
	httpCase("infer: binary input too short", binaryInput("\x05\x00\x00\x00Hel")),
	httpCase("infer: unsupported content encoding", post(infer, inputs(hello, three), "Content-Encoding: br")),
}
