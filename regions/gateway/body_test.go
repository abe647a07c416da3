package gateway_test

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	grpcgzip "google.golang.org/grpc/encoding/gzip"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

func encode(encoding, text string) io.Reader {
	var b bytes.Buffer
	var w io.WriteCloser
	switch encoding {
	case "gzip":
		w = gzip.NewWriter(&b)
	case "deflate":
		w = zlib.NewWriter(&b)
	default:
		return strings.NewReader(text)
	}
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return &b
}

func TestRoutingIgnoresOrderSizeAndEncoding(t *testing.T) {
	pods := &echo{}
	d := open(t, func(o *gateway.Options) { o.Forward = pods })
	for _, layout := range []string{`{"model":"llama","stream":true,"prompt":%q}`, `{"prompt":%q,"stream":true,"model":"llama"}`} {
		for _, size := range []int{1, 70_000, 1<<20 + 1} {
			for _, encoding := range []string{"identity", "gzip", "deflate"} {
				body := fmt.Sprintf(layout, strings.Repeat("x", size))
				_, text := d.post("/v1/completions", encode(encoding, body), "Content-Encoding", encoding)
				if got := pods.last(); text != fmt.Sprintf("/v1/completions %d %s", len(body), body) || got.Model != "llama" || !got.Streams {
					t.Errorf("%s, %d bytes, %s: %.100s, %+v", layout, size, encoding, text, got)
				}
			}
		}
	}
}

type smallBodies struct{ echo }

func (*smallBodies) BodyLimits() client.Limits {
	return client.Limits{Size: 1000, Buffer: 100, Stall: 1 << 40}
}

func TestBodyLimitAppliesAfterDecompression(t *testing.T) {
	d := open(t, func(o *gateway.Options) { o.Forward = &smallBodies{} })
	for size, want := range map[int]string{1000: "/v1/messages 1000", 1001: `"type":"request_too_large"`} {
		body := fmt.Sprintf("%*s", size, `{"model":"llama"}`)
		if _, text := d.post("/v1/messages", encode("gzip", body), "Content-Encoding", "gzip"); !strings.Contains(text, want) {
			t.Errorf("%d bytes: %.100s, want %s", size, text, want)
		}
	}
}

func TestModelRoutes(t *testing.T) {
	pods := &echo{}
	d := open(t, func(o *gateway.Options) { o.Forward, o.Policy.ExtraPaths = pods, []string{"/score"} })
	for _, path := range []string{"/v1/responses", "/v1/messages", "/v1/messages/count_tokens", "/v1/rerank", "/v2/rerank", "/v1/audio/speech", "/tokenize", "/score"} {
		_, text := d.post(path, strings.NewReader(`{"model":"llama"}`))
		got := pods.last()
		if !strings.HasPrefix(text, path+" ") || got.Frontend != core.OpenAI || got.NoSlot != strings.Contains(path, "token") || got.Replayable == (path == "/score") {
			t.Errorf("%s: %s, %+v", path, text, got)
		}
	}
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	file, _ := form.CreateFormFile("file", "a.wav")
	_, _ = file.Write(make([]byte, 2<<20))
	_ = form.WriteField("model", "whisper")
	_ = form.Close()
	_, text := d.post("/v1/audio/transcriptions", bytes.NewReader(body.Bytes()), "Content-Type", form.FormDataContentType())
	if !strings.HasSuffix(text, body.String()) || pods.last().Model != "whisper" {
		t.Errorf("audio: %.100s, %+v", text, pods.last())
	}
	if d.post("/tokenize", strings.NewReader(`{}`), "Rhumb-Model", "mistral"); pods.last().Model != "mistral" {
		t.Errorf("model by header: %+v", pods.last())
	}
}

func TestSingleModelWithASlash(t *testing.T) {
	pods := &echo{}
	d := open(t, func(o *gateway.Options) {
		o.Forward, o.Models = pods, func() []core.ModelName { return []core.ModelName{"org/m:q4"} }
	})
	for _, path := range []string{"/v1/models/org/m:q4", "/v1/models/org%2Fm%3Aq4"} {
		if _, text := d.do("GET", path); !strings.Contains(text, `"id":"org/m:q4"`) {
			t.Errorf("%s: %s", path, text)
		}
	}
	if res, _ := d.do("GET", "/v1/models/org%2Fconfig"); res.StatusCode != http.StatusBadRequest {
		t.Errorf("an encoded slash in a pod's path: %s", res.Status)
	}
	if d.post("/tokenize", strings.NewReader(`{"content":"a"}`)); pods.last().Model != "org/m:q4" {
		t.Errorf("the only model is not the default: %+v", pods.last())
	}
}

func TestCheckExtraPath(t *testing.T) {
	for path, valid := range map[string]bool{
		"/v1/score": true, "/v1/responses/compact": true, "score": false, "/v1/*": false, "/a/../b": false,
		"/v1/completions": false, "/v1/load_lora_adapter": false, "/v2/repository/index": false, "/slots/0": false,
	} {
		if err := gateway.CheckExtraPath(path); (err == nil) != valid {
			t.Errorf("%s: %v", path, err)
		}
	}
}

func TestStateOfHTTPRequests(t *testing.T) {
	pods := &echo{}
	d := open(t, func(o *gateway.Options) { o.Forward = pods })
	const infer, generate = "/v2/models/llama/infer", "/v2/models/llama/generate"
	for _, tt := range []struct {
		path, body string
		want       core.State
	}{
		{infer, `{"inputs":[{"data":[NaN,-Infinity]}],"parameters":{"sequence_id":7,"sequence_start":true}}` + "\x00\x01", core.State{Kind: core.StateSequence, ID: "7", Creates: true}},
		{generate, `{"model":1,"sequence_id":"a"}`, core.State{Kind: core.StateSequence, ID: "a"}},
		{infer, `{"parameters":{"sequence_id":0}}`, core.State{}},
		{generate, `{"id":"1","stop":["."]}`, core.State{Kind: core.StateRequest, ID: "1", Creates: true}},
		{generate, `{"id":"1","stop":true}`, core.State{Kind: core.StateRequest, ID: "1"}},
		{infer, `{"id":"1","inputs":[{"name":"stop","data":[true]}]}`, core.State{Kind: core.StateRequest, ID: "1"}},
		{infer, `{"id":"1","inputs":[{"name":"stop","data":[false]}]}`, core.State{Kind: core.StateRequest, ID: "1", Creates: true}},
		{infer, `{"id":"1","inputs":[{"name":"stop","parameters":{"binary_data_size":1}}]}` + "\x01", core.State{Kind: core.StateRequest, ID: "1"}},
		{"/v1/responses", `{"model":"llama","previous_response_id":null}`, core.State{Kind: core.StateResponse, Creates: true}},
		{"/v1/responses", `{"model":"llama","store":false}`, core.State{}},
		{"/v1/responses", `{"model":"llama","store":false,"previous_response_id":"r"}`, core.State{Kind: core.StateResponse, ID: "r"}},
	} {
		status, _ := d.post(tt.path, strings.NewReader(tt.body))
		if got := pods.last(); status != http.StatusOK || got.State != tt.want || got.Replayable && tt.want.Kind == core.StateSequence {
			t.Errorf("%s: %d, %+v; want %+v", tt.body, status, got, tt.want)
		}
	}
}

func TestCompressedSequenceOverGRPC(t *testing.T) {
	request := &inferencepb.ModelInferRequest{
		ModelName: "llama", RawInputContents: [][]byte{make([]byte, 2<<20)},
		Parameters: map[string]*inferencepb.InferParameter{"sequence_id": {ParameterChoice: &inferencepb.InferParameter_Int64Param{Int64Param: 7}}},
	}
	size := 5 + proto.Size(request)
	received := make(chan int, 2)
	d := open(t, func(o *gateway.Options) {
		o.Forward = gatewaytest.Func(func(w http.ResponseWriter, r *http.Request, req core.Query) {
			body, err := io.ReadAll(r.Body)
			var got inferencepb.ModelInferRequest
			if err != nil || len(body) < size || proto.Unmarshal(body[len(body)-size+5:], &got) != nil || !proto.Equal(&got, request) {
				t.Errorf("the message changed: %d bytes, %v", len(body), err)
			}
			if req.State != (core.State{Kind: core.StateSequence, ID: "7"}) || r.Header.Get(rpc.EncodingHeader) != "" {
				t.Errorf("state %+v, header %v", req.State, r.Header)
			}
			received <- len(body)
			rpc.Reply(w, nil)
		})
	})
	triton := inferencepb.NewGRPCInferenceServiceClient(d.grpcClient())
	if _, err := triton.ModelInfer(t.Context(), request, grpc.UseCompressor(grpcgzip.Name)); err != nil || <-received != size {
		t.Fatalf("unary call: %v", err)
	}
	stream, err := triton.ModelStreamInfer(t.Context(), grpc.UseCompressor(grpcgzip.Name))
	if err != nil {
		t.Fatal(err)
	}
	_, _, _ = stream.Send(request), stream.Send(request), stream.CloseSend()
	if _, err := stream.Recv(); err != nil || <-received != 2*size {
		t.Errorf("stream: %v", err)
	}
}

func TestStoredResponseIsFoundAmongAllowedModels(t *testing.T) {
	keys, tokens := ring(t, keyring.Key{ID: "all"}, keyring.Key{ID: "one", Models: []core.ModelName{"llama"}})
	d := open(t, func(o *gateway.Options) {
		o.Policy.Keys, o.Policy.ShareResponses = keys, true
		o.Forward = gatewaytest.Func(func(w http.ResponseWriter, r *http.Request, req core.Query) {
			if req.Model != "mistral" {
				http.NotFound(w, r)
				return
			}
			_, _ = io.WriteString(w, req.State.ID)
		})
	})
	if status, text := d.post("/v1/responses/r1/cancel", nil, "X-Api-Key", tokens[0]); status != http.StatusOK || text != "r1" {
		t.Errorf("got %d %s", status, text)
	}
	if status, text := d.post("/v1/responses/r1/cancel", nil, "X-Api-Key", tokens[1]); status != http.StatusNotFound || !strings.Contains(text, "has the response r1") {
		t.Errorf("with a key for another model: %d %s", status, text)
	}
}

func TestFormRedirectedByNode(t *testing.T) {
	d := open(t, func(o *gateway.Options) {
		o.Forward = gatewaytest.Func(func(w http.ResponseWriter, r *http.Request, req core.Query) {
			fmt.Fprintf(w, "%s %s", req.Model, r.FormValue("model"))
		})
	})
	body := "------formdata-undici-02\r\nContent-Disposition: form-data; name=model\r\n\r\nllama\r\n------formdata-undici-02--\r\n"
	_, text := d.post("/v1/audio/transcriptions", strings.NewReader(body), "Content-Type", "multipart/form-data; boundary=----formdata-undici-01")
	if text != "llama llama" {
		t.Errorf("got %s", text)
	}
}
