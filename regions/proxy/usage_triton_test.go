package proxy_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// ensemble describes a TensorRT-LLM model.
type ensemble struct{ counts, omitsPrompt bool }

func (e ensemble) configure(o *options) {
	p, _ := resume.NewProfile("trtllm")
	p.Counted, p.OmitsPrompt = e.counts, e.omitsPrompt
	o.Routes = map[core.ModelName]proxy.Route{llama: {Profile: p}}
}

// serve responds with the text "ahoy", as 7 tokens for a prompt of 5. It rejects tensors that the model lacks.
func (e ensemble) serve(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	asks := bytes.Contains(body, []byte("num_output_tokens"))
	if unexpected := asks && !e.counts; unexpected || bytes.Contains(body, []byte("rhumb_")) {
		http.Error(w, `{"error":"unexpected inference input"}`, http.StatusBadRequest)
		return
	}
	type tensor = inferencepb.ModelInferResponse_InferOutputTensor
	var members, outputs string
	call := &inferencepb.ModelInferResponse{
		Id: "1", Outputs: []*tensor{{Name: "text_output", Datatype: "BYTES", Shape: []int64{1}}}, RawOutputContents: [][]byte{[]byte("\x04\x00\x00\x00ahoy")},
		Parameters: map[string]*inferencepb.InferParameter{"triton_final_response": {ParameterChoice: &inferencepb.InferParameter_BoolParam{BoolParam: true}}},
	}
	for name, n := range map[string]uint32{"num_input_tokens": 5, "num_output_tokens": 7} {
		if bytes.Contains(body, []byte("return_"+name)) {
			members += fmt.Sprintf(`,%q:%d`, name, n)
			outputs += fmt.Sprintf(`,{"name":%q,"data":[%d]}`, name, n)
			call.Outputs = append(call.Outputs, &tensor{Name: name, Datatype: "INT32", Shape: []int64{1}})
			call.RawOutputContents = append(call.RawOutputContents, binary.LittleEndian.AppendUint32(nil, n))
		}
	}
	switch r.URL.Path[strings.LastIndexByte(r.URL.Path, '/'):] {
	case "/generate":
		_, _ = io.WriteString(w, `{"text_output":"ahoy"`+members+`}`)
	case "/infer":
		_, _ = io.WriteString(w, `{"outputs":[{"name":"text_output","data":["ahoy"]}`+outputs+`]}`)
	case "/ModelInfer":
		message, _ := proto.Marshal(call)
		rpc.Reply(w, message)
	default:
		message, _ := proto.Marshal(&inferencepb.ModelStreamInferResponse{InferResponse: call})
		rpc.Reply(w, message)
	}
}

// askTriton sends a request by one of Triton's APIs, and returns the response as text.
func (g *rig) askTriton(t *testing.T, api string) string {
	t.Helper()
	call := generation("1", 7)
	call.Outputs = []*inferencepb.ModelInferRequest_InferRequestedOutputTensor{{Name: "text_output"}}
	body := `{"text_input":"hi"}`
	switch api {
	case "ModelInfer":
		return fmt.Sprint(g.grpcClient(t).ModelInfer(t.Context(), call))
	case "ModelStreamInfer":
		x := g.openGRPCStream(t)
		if err := errors.Join(x.Send(call), x.CloseSend()); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(x.Recv())
	case "infer":
		body = `{"inputs":[{"name":"text_input","data":["hi"]}]}`
	}
	_, text, err := g.post("/v2/models/llama/"+api, body)
	return fmt.Sprint(text, err)
}

func TestPeerAsksForTheCountsThatItsModelOffers(t *testing.T) {
	t.Parallel()
	for _, api := range []string{"generate", "infer", "ModelInfer", "ModelStreamInfer"} {
		for _, counts := range []bool{true, false} {
			t.Run(fmt.Sprint(api, " ", counts), func(t *testing.T) {
				t.Parallel()
				remote := ensemble{counts: counts, omitsPrompt: true}
				pod := startPod(t, remote.serve)
				if strings.HasPrefix(api, "Model") {
					pod = startH2(t, remote.serve)
				}
				peer := newRecordingRig(t, "", remote.configure, pod)
				origin := newRecordingRig(t, "", func(o *options) {
					ensemble{counts: true, omitsPrompt: true}.configure(o)
					o.Spill = &fakeSpiller{urls: []string{peer.url}, knows: true}
				})
				if got := origin.askTriton(t, api); !strings.Contains(got, "ahoy") || strings.Contains(got, "_tokens") {
					t.Fatalf("the client got %s", got)
				}
				got, want := origin.next().Tokens, exact(5, 0, 7)
				if !counts {
					want = estimated(got.Input, 1)
				}
				if got != want {
					t.Errorf("billed %+v, want %+v", got, want)
				}
			})
		}
	}
}

func TestRegionWithoutProfileBillsNoEcho(t *testing.T) {
	t.Parallel()
	prompt := strings.Repeat(" sea", 100)
	for model, want := range map[ensemble]int64{{}: 3, {omitsPrompt: true}: 103} {
		peer := newRecordingRig(t, "", model.configure, startPod(t, respondWith(`{"text_output":"`+prompt+` aft bow ebb"}`)))
		origin := newRecordingRig(t, "", withSpiller(&fakeSpiller{urls: []string{peer.url}, knows: true}))
		res, _, err := origin.post("/v2/models/llama/generate", `{"text_input":"`+prompt+`"}`)
		if err != nil || res.Header.Get("Rhumb-Usage") != "" {
			t.Fatalf("got %v, %v", res, err)
		}
		if got := origin.next(); got.Output != want {
			t.Errorf("%+v: billed %+v, want %d output tokens", model, got.Tokens, want)
		}
	}
}

func TestCountThatMayIncludeAnEchoIsAnEstimate(t *testing.T) {
	t.Parallel()
	model := ensemble{counts: true}
	g := newRecordingRig(t, "", model.configure, startPod(t, model.serve))
	for size, want := range map[int]usage.Tokens{20: exact(5, 0, 2), 1 << 20: estimated(5, 7)} {
		body := `{"return_num_input_tokens":true,"return_num_output_tokens":true,"text_input":"` + strings.Repeat("a", size) + `"}`
		if _, _, err := g.post("/v2/models/llama/generate", body); err != nil {
			t.Fatal(err)
		}
		g.want(usage.Served, want)
	}
}

func TestInferResponseIsCountedOnceAtAnySize(t *testing.T) {
	t.Parallel()
	for _, tensor := range []string{"text_output", "other"} {
		for _, tokens := range []int{10, 1 << 19} { // the second is too long to keep
			response := `{"outputs":[{"name":"` + tensor + `","data":["` + strings.Repeat(" sea", tokens) + `"]}]}`
			g := newRecordingRig(t, "", ensemble{omitsPrompt: true}.configure, startPod(t, respondWith(response)))
			if _, got, err := g.post("/v2/models/llama/infer", `{"inputs":[{"name":"text_input","data":["hi"]}]}`); got != response {
				t.Fatalf("the client got %.100q, %v", got, err)
			}
			if got := g.next(); got.Output != int64(tokens) {
				t.Errorf("%s: billed %+v, want %d output tokens", tensor, got.Tokens, tokens)
			}
		}
	}
}
