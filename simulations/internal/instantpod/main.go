// Command instantpod serves Triton's and OpenAI's inference routes with fixed responses, so that a
// benchmark sees only the cost of the proxy in front of it. Its arguments are the addresses to listen on.
//
// A request for a stream sets its length and pace in its text, as in "Send 100 tokens, 25 ms apart". After ", with their
// times", each token is "@" and the time at which it is sent, in microseconds since 1970.
package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// pacePattern matches the instruction for a stream, which must be within the first paceWindow bytes of the body.
var pacePattern = regexp.MustCompile(`Send (\d+) tokens, (\d+) ms apart`)

const paceWindow = 512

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

	// embeddings has 32 vectors of 1,024 dimensions, in 650 kB.
	embedding  = `{"object":"embedding","index":0,"embedding":[` + repeatItem("-0.0123456789012345", 1024) + `]}`
	embeddings = `{"object":"list","model":"llama","data":[` + repeatItem(embedding, 32) + `],"usage":{"prompt_tokens":10,"total_tokens":10}}`
)

// repeatItem returns the content of a JSON array with n equal items.
func repeatItem(item string, n int) string { return strings.Repeat(item+",", n-1) + item }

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
		stream(w, body, fmt.Sprintf(tritonEvent, "None"))
		reply = fmt.Sprintf(tritonEvent, "length")
	case strings.HasSuffix(path, "/completions") && bytes.Contains(body, []byte(`"stream":true`)):
		stream(w, body, chatEvent)
		if reply = chatEnd; bytes.Contains(body, []byte(`"include_usage":true`)) {
			reply += fmt.Sprintf(chunk, "", usage)
		}
		reply += "data: [DONE]\n\n"
	case strings.HasSuffix(path, "/completions"):
		reply = completion
	case path == "/v1/embeddings":
		reply = embeddings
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

// paceOf returns the tokens that a request asks for, and the time between them. Without an instruction, it is one token.
func paceOf(body []byte) (tokens int, interval time.Duration) {
	match := pacePattern.FindSubmatch(body[:min(len(body), paceWindow)])
	if match == nil {
		return 1, 0
	}
	tokens, _ = strconv.Atoi(string(match[1])) // the pattern admits only digits
	millis, _ := strconv.Atoi(string(match[2]))
	return tokens, time.Duration(millis) * time.Millisecond
}

// stream sends all tokens of a request but the last.
func stream(w http.ResponseWriter, body []byte, event string) {
	tokens, interval := paceOf(body)
	w.Header().Set("Content-Type", "text/event-stream")
	before, after, _ := strings.Cut(event, " word")
	isStamped := bytes.Contains(body[:min(len(body), paceWindow)], []byte("ms apart, with their times"))
	for range tokens - 1 {
		if isStamped {
			event = before + "@" + strconv.FormatInt(time.Now().UnixMicro(), 10) + after
		}
		_, _ = io.WriteString(w, event)
		_ = http.NewResponseController(w).Flush()
		time.Sleep(interval)
	}
}

func main() {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	failed := make(chan error)
	for _, addr := range os.Args[1:] {
		go func() {
			failed <- (&http.Server{Addr: addr, Handler: http.HandlerFunc(serve), Protocols: protocols}).ListenAndServe()
		}()
	}
	fmt.Fprintln(os.Stderr, <-failed)
	os.Exit(1)
}
