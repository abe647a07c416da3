// Command instantpod serves Triton's and OpenAI's inference routes with fixed responses, so that a
// benchmark sees only the cost of the proxy in front of it. Its arguments are the addresses to listen on.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"
)

// tokens is the length of a stream.
const tokens = 100

var tokenInterval = flag.Duration("interval", 25*time.Millisecond, "time between the tokens of a stream")

const (
	chunk       = `data: {"id":"chatcmpl-0123456789abcdef","object":"chat.completion.chunk","created":1700000000,"model":"llama","choices":[%s]%s}` + "\n\n"
	choice      = `{"index":0,"delta":{"content":"%s"},"logprobs":null,"finish_reason":%s}`
	usage       = `,"usage":{"prompt_tokens":10,"completion_tokens":100,"total_tokens":110}`
	tritonEvent = `data: {"model_name":"llama","model_version":"1","num_output_tokens":1,"text_output":" word","finish_reason":"%s"}` + "\n\n"
)

var (
	text       = strings.Repeat("word ", 190)
	inferred   = `{"model_name":"llama","outputs":[{"name":"text_output","datatype":"BYTES","shape":[1],"data":["` + text + `"]}]}`
	completion = `{"id":"chatcmpl-0123456789abcdef","object":"chat.completion","created":1700000000,"model":"llama",` +
		`"choices":[{"index":0,"message":{"role":"assistant","content":"` + text + `"},"finish_reason":"length"}]` + usage + `}`
	chatEvent = fmt.Sprintf(chunk, fmt.Sprintf(choice, " word", "null"), "")
	chatEnd   = fmt.Sprintf(chunk, fmt.Sprintf(choice, " word", `"length"`), "")
)

func serve(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the benchmark checks the responses
	w.Header().Set("Content-Type", "application/json")
	var reply string
	switch path := r.URL.Path; {
	case strings.HasPrefix(path, "/inference."):
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		if reply = string(body); !strings.HasSuffix(path, "/ModelInfer") {
			reply = "\x00\x00\x00\x00\x02\x08\x01" // a message whose first field, ready or live, is true
		}
	case strings.HasSuffix(path, "/generate_stream"):
		stream(w, fmt.Sprintf(tritonEvent, "None"))
		reply = fmt.Sprintf(tritonEvent, "length")
	case strings.HasSuffix(path, "/completions") && bytes.Contains(body, []byte(`"stream":true`)):
		stream(w, chatEvent)
		if reply = chatEnd; bytes.Contains(body, []byte(`"include_usage":true`)) {
			reply += fmt.Sprintf(chunk, "", usage)
		}
		reply += "data: [DONE]\n\n"
	case strings.HasSuffix(path, "/completions"):
		reply = completion
	case strings.HasSuffix(path, "/infer"):
		reply = inferred
	case path == "/v1/models":
		reply = `{"object":"list","data":[{"id":"llama","object":"model","owned_by":"vllm","root":"llama","max_model_len":131072}]}`
	case path == "/v2/repository/index":
		reply = `[{"name":"llama","version":"1","state":"READY"}]`
	case path == "/metrics":
		w.Header().Set("Content-Type", "text/plain")
	default:
		reply = `{"name":"llama","versions":["1"],"backend":"vllm"}`
	}
	_, _ = io.WriteString(w, reply)
}

// stream sends all tokens but the last.
func stream(w http.ResponseWriter, event string) {
	w.Header().Set("Content-Type", "text/event-stream")
	for range tokens - 1 {
		_, _ = io.WriteString(w, event)
		_ = http.NewResponseController(w).Flush()
		time.Sleep(*tokenInterval)
	}
}

func main() {
	flag.Parse()
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	failed := make(chan error)
	for _, addr := range flag.Args() {
		go func() {
			failed <- (&http.Server{Addr: addr, Handler: http.HandlerFunc(serve), Protocols: protocols}).ListenAndServe()
		}()
	}
	fmt.Fprintln(os.Stderr, <-failed)
	os.Exit(1)
}
