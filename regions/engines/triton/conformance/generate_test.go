package conformance

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func headerLength(body string) string {
	return "Inference-Header-Content-Length: " + strconv.Itoa(len(body))
}

// binaryInput returns an infer request with text_input as binary data after the JSON.
func binaryInput(data string) string {
	header := inputs(`{"name":"text_input","shape":[1],"datatype":"BYTES","parameters":{"binary_data_size":`+strconv.Itoa(len(data))+`}}`, three)
	return post(infer, header+data, headerLength(header))
}

var generateCases = []testcase{
	httpCase("generate: ok", post(generate, `{"text_input":"Hello","max_tokens":3}`)),
	httpCase("generate: with an id", post(generate, `{"id":"42","text_input":"Hello","max_tokens":3,"exclude_input_in_output":true}`)),
	httpCase("generate: id escaped", post(generate, `{"id":"a\"\\\u00e9\n/","text_input":"Hello","max_tokens":1}`)),
	httpCase("generate: text escaped", post(generate, `{"text_input":"a\"\\\u00e9\n\u0001/ <&>","max_tokens":1}`)),
	httpCase("generate: parameters", post(generate, `{"text_input":"Hello","parameters":{"max_tokens":2,"exclude_input_in_output":true}}`)),
	httpCase("generate: sampling parameters", post(generate, `{"text_input":"Hello","sampling_parameters":"{\"max_tokens\":2}"}`)),
	httpCase("generate: default of max_tokens", post(generate, `{"text_input":"Hello"}`)),
	httpCase("generate: counts and reason", post(generate, `{"text_input":"Hello","max_tokens":2,"return_finish_reason":true,"return_num_input_tokens":true,"return_num_output_tokens":true}`)),
	httpCase("generate: inputs in arrays", post(generate, `{"text_input":["Hello"],"stream":[false],"max_tokens":2}`)),
	httpCase("generate: one response of a stream", post(generate, `{"text_input":"Hello","stream":true,"max_tokens":1}`)),
	httpCase("generate: several responses", post(generate, `{"text_input":"Hello","stream":true,"max_tokens":3}`)),
	httpCase("generate: ensemble", post("/v2/models/trt/generate", `{"text_input":"Hello","max_tokens":3}`)),
	httpCase("generate: ensemble, one token", post("/v2/models/trt/generate", `{"text_input":"Hello","max_tokens":1}`)),
	httpCase("generate: ensemble, missing input", post("/v2/models/trt/generate", `{"text_input":"Hello"}`)),
	httpCase("generate: an optional input for a required one", post(generate, `{"stream":true,"max_tokens":2}`)),
	httpCase("generate: ensemble refuses", post("/v2/models/trt/generate", `{"text_input":"Hello","max_tokens":0}`)),
	httpCase("generate: two on a connection", post(generate, `{"text_input":"Hello","max_tokens":2}`), post(generate, `{"text_input":"Hello","max_tokens":2}`)),
	httpCase("generate: version", post("/v2/models/llama/versions/1/generate", `{"text_input":"Hello","max_tokens":2}`)),
	httpCase("generate: by GET", get(generate)),
	httpCase("generate: unknown model", post("/v2/models/nope/generate", `{"text_input":"Hello"}`)),
	httpCase("generate: unknown version", post("/v2/models/llama/versions/3/generate", `{"text_input":"Hello"}`)),
	httpCase("generate: never loaded", post("/v2/models/spare/generate", `{"text_input":"Hello"}`)),
	httpCase("generate: empty body", post(generate, "")),
	httpCase("generate: no JSON", post(generate, "nonsense")),
	httpCase("generate: cut JSON", post(generate, `{"text_input":"Hello`)),
	httpCase("generate: JSON and more", post(generate, `{"text_input":"Hello"} x`)),
	httpCase("generate: JSON twice", post(generate, `{"text_input":"Hello"}{}`)),
	httpCase("generate: bytes that are no UTF-8", post(generate, "{\"text_input\":\"a\xff\",\"max_tokens\":1}")),
	httpCase("generate: array", post(generate, `["Hello"]`)),
	httpCase("generate: text", post(generate, `"Hello"`)),
	httpCase("generate: missing input", post(generate, `{"max_tokens":2}`)),
	httpCase("generate: missing input with an id", post(generate, `{"id":"42","stream":true}`)),
	httpCase("generate: text is a number", post(generate, `{"text_input":7}`)),
	httpCase("generate: text is null", post(generate, `{"text_input":null}`)),
	httpCase("generate: text is an object", post(generate, `{"text_input":{}}`)),
	httpCase("generate: two texts", post(generate, `{"text_input":["a","b"]}`)),
	httpCase("generate: no text in the array", post(generate, `{"text_input":[]}`)),
	httpCase("generate: stream is text", post(generate, `{"text_input":"Hello","stream":"yes"}`)),
	httpCase("generate: key twice", post(generate, `{"text_input":"a","text_input":"b","max_tokens":1}`)),
	httpCase("generate: parameter twice", post(generate, `{"text_input":"a","max_tokens":1,"max_tokens":2}`)),
	httpCase("generate: parameter is an object", post(generate, `{"text_input":"a","foo":{"bar":1}}`)),
	httpCase("generate: parameter is an array", post(generate, `{"text_input":"a","stop":["x","y"]}`)),
	httpCase("generate: parameter is null", post(generate, `{"text_input":"a","stop":null}`)),
	httpCase("generate: parameter is a fraction", post(generate, `{"text_input":"a","temperature":0.5,"max_tokens":1}`)),
	httpCase("generate: parameters is no object", post(generate, `{"text_input":"a","parameters":7}`)),
	httpCase("generate: id is a number", post(generate, `{"id":7,"text_input":"a","max_tokens":1}`)),
	httpCase("generate: unknown parameter is ignored", post(generate, `{"text_input":"a","foo":"bar","max_tokens":1}`)),
	httpCase("generate: model refuses", post(generate, `{"text_input":"a","max_tokens":0}`)),
	httpCase("generate: identity encoding", post(generate, `{"text_input":"a","max_tokens":1}`, "Content-Encoding: identity")),
	httpCase("generate: gzip encoding", post(generate, `{"text_input":"a","max_tokens":1}`, "Content-Encoding: gzip")),
	httpCase("generate: accept gzip", post(generate, `{"text_input":"a","max_tokens":1}`, "Accept-Encoding: gzip")),
	httpCase("generate: other content type", "POST "+generate+" HTTP/1.1\r\nHost: triton\r\nContent-Type: text/plain\r\nContent-Length: 33\r\n\r\n"+`{"text_input":"a","max_tokens":1}`),
	httpCase("generate: load metrics asked for", post(generate, `{"text_input":"a","max_tokens":1}`, "endpoint-load-metrics-format: text")),
}

var streamCases = []testcase{
	httpCase("stream: ok", post(stream, `{"text_input":"Hello","stream":true,"max_tokens":3}`)),
	httpCase("stream: with an id", post(stream, `{"id":"42","text_input":"Hello","stream":true,"max_tokens":2}`)),
	httpCase("stream: counts and reason", post(stream, `{"text_input":"Hello there","stream":true,"max_tokens":2,"return_finish_reason":true,"return_num_input_tokens":true,"return_num_output_tokens":true}`)),
	httpCase("stream: model answers once", post(stream, `{"text_input":"Hello","max_tokens":3}`)),
	httpCase("stream: ensemble", post("/v2/models/trt/generate_stream", `{"text_input":"Hello","max_tokens":3}`)),
	httpCase("stream: two on a connection", post(stream, `{"text_input":"Hello","stream":true,"max_tokens":2}`), post(stream, `{"text_input":"Hello","stream":true,"max_tokens":2}`)),
	httpCase("stream: model refuses", post(stream, `{"text_input":"Hello","stream":true,"max_tokens":0}`)),
	httpCase("stream: prompt in the output", post(stream, `{"text_input":"Hello","stream":true,"exclude_input_in_output":false}`)),
	httpCase("stream: no JSON", post(stream, "nonsense")),
	httpCase("stream: missing input", post(stream, `{"stream":true}`)),
	httpCase("stream: unknown model", post("/v2/models/nope/generate_stream", `{"text_input":"a"}`)),
	httpCase("stream: by GET", get(stream)),
	{"stream: fails before the first response", func(t *testing.T, tg target) string {
		defer tg.failNext()()
		return sendRequests(t, tg.http, post(stream, `{"text_input":"Hello","stream":true,"max_tokens":5,"fail_after":0}`))
	}},
	{"generate: fails before the first response", func(t *testing.T, tg target) string {
		defer tg.failNext()()
		return sendRequests(t, tg.http, post(generate, `{"text_input":"Hello","max_tokens":5,"fail_after":0}`))
	}},
	{"stream: fails after the first response", func(t *testing.T, tg target) string {
		defer tg.failInBand(1)()
		return sendRequests(t, tg.http, post(stream, `{"text_input":"Hello","stream":true,"max_tokens":5,"fail_after":1}`))
	}},
	{"stream: fails after two responses", func(t *testing.T, tg target) string {
		defer tg.failInBand(2)()
		return sendRequests(t, tg.http, post(stream, `{"id":"42","text_input":"Hello","stream":true,"max_tokens":5,"fail_after":2}`))
	}},
}

// protocolCases are about HTTP itself.
var protocolCases = []testcase{
	{"protocol: pipelined requests", func(t *testing.T, tg target) string {
		w := dial(t, tg.http)
		w.send(get("/v2/models/llama/ready") + post(generate, `{"text_input":"a","max_tokens":1}`) + get("/v2/health/live"))
		w.readResponse("GET")
		// A server that drops the later pipelined requests sends nothing more.
		_ = w.conn.SetReadDeadline(time.Now().Add(2 * time.Second))
		if _, _, err := w.head(); err != nil {
			w.note("(no more answers)")
		}
		return w.transcript.String()
	}},
	{"protocol: Connection: close", func(t *testing.T, tg target) string {
		return sendRequests(t, tg.http, get("/v2/health/live", "Connection: close"))
	}},
	{"protocol: Connection: close on a stream", func(t *testing.T, tg target) string {
		return sendRequests(t, tg.http, post(stream, `{"text_input":"a","stream":true,"max_tokens":2}`, "Connection: close"))
	}},
	{"protocol: HTTP/1.0", func(t *testing.T, tg target) string {
		return sendRequests(t, tg.http, "GET /v2/health/live HTTP/1.0\r\n\r\n")
	}},
	{"protocol: HTTP/1.0 stream", func(t *testing.T, tg target) string {
		return overClosed(t, tg, "POST "+stream+" HTTP/1.0\r\nContent-Length: 47\r\n\r\n"+`{"text_input":"a","stream":true,"max_tokens":2}`)
	}},
	{"protocol: HTTP/1.0 keep-alive", func(t *testing.T, tg target) string {
		return sendRequests(t, tg.http, "GET /v2/health/live HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
	}},
	httpCase("protocol: no Host", "GET /v2/health/live HTTP/1.1\r\n\r\n"),
	httpCase("protocol: chunked body", "POST "+generate+" HTTP/1.1\r\nHost: triton\r\nTransfer-Encoding: chunked\r\n\r\n"+
		"10\r\n{\"text_input\":\"a\r\n"+"11\r\n\",\"max_tokens\":1}\r\n"+"0\r\n\r\n"),
	httpCase("protocol: body in the answer to GET", "GET /v2/health/live HTTP/1.1\r\nHost: triton\r\nContent-Length: 2\r\n\r\n{}"),
	httpCase("protocol: absolute target", "GET http://triton/v2/health/live HTTP/1.1\r\nHost: triton\r\n\r\n"),
	{"protocol: Expect: 100-continue", func(t *testing.T, tg target) string {
		body := `{"text_input":"a","max_tokens":1}`
		w := dial(t, tg.http)
		head, _, _ := strings.Cut(post(generate, body, "Expect: 100-continue"), "\r\n\r\n")
		w.send(head + "\r\n\r\n")
		if _, _, err := w.head(); err != nil {
			w.ended(err)
			return w.transcript.String()
		}
		w.send(body)
		w.readResponse("POST")
		w.alive()
		return w.transcript.String()
	}},
	{"protocol: body of more than 64 MiB", func(t *testing.T, tg target) string {
		w := dial(t, tg.http)
		w.request(post(generate, `{"text_input":"`+strings.Repeat("a", 64<<20)))
		return w.transcript.String()
	}},
	{"protocol: malformed request line", func(t *testing.T, tg target) string {
		return overClosed(t, tg, "nonsense\r\n\r\n")
	}},
	{"protocol: unknown method", func(t *testing.T, tg target) string {
		return overClosed(t, tg, "BREW /v2 HTTP/1.1\r\nHost: triton\r\n\r\n")
	}},
}

// overClosed sends raw and reads until the server closes the connection.
func overClosed(t *testing.T, tg target, raw string) string {
	w := dial(t, tg.http)
	w.send(raw)
	if _, fields, err := w.head(); err != nil {
		w.ended(err)
	} else if _, sized := fields["content-length"]; sized || fields["transfer-encoding"] != "" {
		w.ended(w.body(fields))
		w.alive()
	} else {
		w.rest()
	}
	return w.transcript.String()
}
