package gateway

import (
	"bytes"
	"encoding/binary"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

var history = strings.Repeat("Follow the rules. ", 60)

// testInput is an input tensor with both of its encodings.
type testInput struct {
	name     string
	datatype string
	shape    []int64
	typed    *pb.InferTensorContents
	raw      []byte
}

func stringInput(name, text string) testInput {
	raw := append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text...)
	return testInput{name, "BYTES", []int64{1}, &pb.InferTensorContents{BytesContents: [][]byte{[]byte(text)}}, raw}
}

// tokensInput has a token for each letter of text.
func tokensInput(name, text string) testInput {
	raw, _ := binary.Append(nil, binary.LittleEndian, []rune(text))
	return testInput{name, "INT32", []int64{1, int64(len(text))}, &pb.InferTensorContents{IntContents: []rune(text)}, raw}
}

func adapterInput(id uint64) testInput {
	typed := &pb.InferTensorContents{Uint64Contents: []uint64{id}}
	return testInput{"lora_task_id", "UINT64", []int64{1}, typed, binary.LittleEndian.AppendUint64(nil, id)}
}

func callWith(model string, isRaw bool, inputs ...testInput) *pb.ModelInferRequest {
	call := &pb.ModelInferRequest{ModelName: model, Id: "1"}
	for _, input := range inputs {
		tensor := &pb.ModelInferRequest_InferInputTensor{Name: input.name, Datatype: input.datatype, Shape: input.shape}
		if isRaw {
			call.RawInputContents = append(call.RawInputContents, input.raw)
		} else {
			tensor.Contents = input.typed
		}
		call.Inputs = append(call.Inputs, tensor)
	}
	return call
}

func encodeCall(tb testing.TB, call *pb.ModelInferRequest) []byte {
	tb.Helper()
	message, err := proto.Marshal(call)
	if err != nil {
		tb.Fatal(err)
	}
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

// hashingGateway is a gateway whose only model with a profile is "llama".
type hashingGateway struct {
	NoFleet
	gateway   *Gateway
	forwarded core.Query
}

func newHashingGateway() *hashingGateway {
	h := new(hashingGateway)
	h.gateway = New(Options{
		Forward:    h,
		CacheAware: func(core.ModelName) bool { return true },
		Generates:  func(model core.ModelName) bool { return model == "llama" },
	})
	return h
}

func (*hashingGateway) BodyLimits() client.Limits {
	l := proxy.DefaultLimits()
	return client.Limits{Size: l.Body, Buffer: l.Buffer, Stall: l.BodyStall}
}

func (h *hashingGateway) Forward(_ http.ResponseWriter, _ *http.Request, req *core.Query) {
	h.forwarded = *req
}

func (h *hashingGateway) hashesOf(tb testing.TB, method string, message []byte) []uint64 {
	tb.Helper()
	r := httptest.NewRequest(http.MethodPost, service+method, bytes.NewReader(message))
	r.ProtoMajor = 2
	r.Header.Set("Content-Type", "application/grpc")
	w := httptest.NewRecorder()
	h.forwarded = core.Query{}
	h.gateway.ServeHTTP(w, r)
	if h.forwarded.Model == "" {
		tb.Fatalf("the call was refused: %v", w.Header())
	}
	return h.forwarded.Prefix
}

func TestCallHashesMatchWhatAnEngineCanReuse(t *testing.T) {
	text := func(prompt string, settings ...testInput) []testInput {
		return append(settings, stringInput("text_input", prompt))
	}
	tokens := func(prompt string) []testInput {
		return []testInput{tokensInput("input_ids", prompt), tokensInput("request_output_len", "a")}
	}
	sampled := func(object string) []testInput { return text(history, stringInput("sampling_parameters", object)) }
	long := strings.Repeat(history, 2000)
	h := newHashingGateway()
	for name, c := range map[string]struct {
		model          string
		earlier, later []testInput
		reuses         bool // all blocks of the earlier prompt, or else none
	}{
		"a next turn":          {"llama", text(history), text(history + history), true},
		"a turn of megabytes":  {"llama", text(history), text(long), true},
		"another text":         {"llama", text(history), text("a" + history), false},
		"more tokens":          {"engine", tokens(history), tokens(long), true},
		"other tokens":         {"engine", tokens(history), tokens("a" + history), false},
		"other settings":       {"llama", text(history), sampled(`{"seed":1}`), true},
		"the same adapter":     {"llama", text(history, adapterInput(1)), text(long, adapterInput(1)), true},
		"another adapter ID":   {"llama", text(history, adapterInput(1)), text(history, adapterInput(2)), false},
		"another adapter name": {"llama", sampled(`{"lora_name":"a"}`), sampled(`{"lora_name":"b"}`), false},
		"a new salt":           {"llama", text(history), text(history, stringInput("cache_salt", "a")), false},
	} {
		for _, isRaw := range []bool{false, true} {
			earlier := h.hashesOf(t, "ModelInfer", encodeCall(t, callWith(c.model, isRaw, c.earlier...)))
			for _, method := range []string{"ModelInfer", "ModelStreamInfer"} {
				later := h.hashesOf(t, method, encodeCall(t, callWith(c.model, isRaw, c.later...)))
				isWrong := func(hash uint64) bool { return slices.Contains(later, hash) != c.reuses }
				if len(earlier) == 0 || len(later) == 0 || slices.ContainsFunc(earlier, isWrong) {
					t.Errorf("%s, %s, raw %t: reuse is not %t, with %d and %d blocks", name, method, isRaw, c.reuses, len(earlier), len(later))
				}
			}
		}
	}
}

func TestCallsThatNoCachePlaces(t *testing.T) {
	prompt := stringInput("text_input", history)
	batchOf := func(input testInput) testInput {
		input.shape = []int64{2, 1}
		return input
	}
	step := callWith("llama", true, prompt)
	step.Parameters = map[string]*pb.InferParameter{"sequence_id": {ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: 7}}}
	h := newHashingGateway()
	for name, call := range map[string]*pb.ModelInferRequest{
		"a classifier":      callWith("bert", true, prompt),
		"an encoder":        callWith("bert", true, tokensInput("input_ids", history)),
		"a batch of texts":  callWith("llama", true, batchOf(prompt)),
		"a batch of tokens": callWith("llama", true, batchOf(tokensInput("input_ids", history))),
		"a large image":     callWith("llama", true, prompt, stringInput("image", strings.Repeat("a", maxMeasuredField))),
		"a cancellation":    callWith("llama", true, prompt, testInput{"stop", "BOOL", []int64{1}, nil, []byte{1}}),
		"a sequence":        step,
	} {
		if h.hashesOf(t, "ModelInfer", encodeCall(t, call)) != nil {
			t.Errorf("%s has hashes", name)
		}
	}
}

// FuzzHashMessage uses its input both as a message and as a prompt.
func FuzzHashMessage(f *testing.F) {
	f.Add([]byte{}, false)
	for _, isRaw := range []bool{false, true} {
		f.Add(encodeCall(f, callWith("llama", isRaw, adapterInput(1), stringInput("text_input", history[:130]))), isRaw)
		f.Add(encodeCall(f, callWith("llama", isRaw, tokensInput("input_ids", history[:130]))), isRaw)
	}
	f.Fuzz(func(t *testing.T, data []byte, isRaw bool) {
		if hashed := prefix.Bytes(len(hashMessage(sectionOf(data), tenant.Secret{}))); hashed > len(data) {
			t.Errorf("hashed %d of %d bytes", hashed, len(data))
		}
		var want prefix.Hasher
		_, _ = want.Write(data)
		message := encodeCall(t, callWith("llama", isRaw, stringInput("text_input", string(data))))
		if got := hashMessage(sectionOf(message), tenant.Secret{}); !slices.Equal(got, want.Blocks()) {
			t.Errorf("got %x, want %x", got, want.Blocks())
		}
	})
}

// BenchmarkUnaryCall passes 1 kB through a gateway, for a model that is not an LLM and for one that is.
func BenchmarkUnaryCall(b *testing.B) {
	for _, model := range []string{"bert", "llama"} {
		b.Run(model, func(b *testing.B) {
			h := newHashingGateway()
			message := encodeCall(b, callWith(model, true, stringInput("text_input", history)))
			b.ReportAllocs()
			for b.Loop() {
				h.hashesOf(b, "ModelInfer", message)
			}
		})
	}
}
