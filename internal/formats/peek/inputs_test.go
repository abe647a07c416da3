package peek_test

import (
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

func FuzzInputsOfMessages(f *testing.F) {
	for _, size := range []int{0, 9, 600} {
		message, _ := proto.Marshal(&pb.ModelInferRequest{ModelName: "m", RawInputContents: [][]byte{{1}}, Inputs: []*pb.ModelInferRequest_InferInputTensor{
			{Name: "a", Shape: []int64{1}, Datatype: strings.Repeat("x", size)}, {}, {Name: strings.Repeat("n", size)}, {Name: "z"},
		}})
		f.Add(message, uint8(0), true)
		f.Add(message, uint8(200), false)
	}
	f.Fuzz(func(t *testing.T, message []byte, size uint8, keepsFields bool) {
		var names []string
		m := peek.Messages{Input: func(name []byte) error {
			names = append(names, string(name))
			return nil
		}}
		if keepsFields {
			m.Field = func(int, []byte) {}
		}
		var err error
		for part := range slices.Chunk(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...), int(size)+1) {
			_, err = m.Write(part)
		}
		var want pb.ModelInferRequest
		if proto.Unmarshal(message, &want) != nil {
			return
		}
		if again, _ := proto.Marshal(&want); err != nil && len(again) == len(message) && want.GetModelName() == "m" && !hasUnknown(&want) {
			t.Fatalf("%v was rejected: %v", &want, err)
		}
		for _, input := range want.GetInputs() {
			if name := input.GetName(); err == nil && name != "" && !slices.Contains(names, name[:min(len(name), 512)]) {
				t.Errorf("%q is not among %q", name, names)
			}
		}
	})
}

func hasUnknown(m *pb.ModelInferRequest) bool {
	return len(m.ProtoReflect().GetUnknown()) > 0 || slices.ContainsFunc(m.GetInputs(), func(input *pb.ModelInferRequest_InferInputTensor) bool {
		return len(input.ProtoReflect().GetUnknown()) > 0
	})
}

func FuzzInputsOfObjects(f *testing.F) {
	f.Add(`{"id":"1","inputs":[{"data":[1,{"name":"x"}],"name":"a"},{"n\u0061me":"\u0062","shape":[1]}],"outputs":[{"name":"c"}]}`, uint8(2))
	f.Fuzz(func(t *testing.T, body string, size uint8) {
		var names []string
		o := peek.Object{Triton: true, Input: func(name []byte) { names = append(names, string(name)) }}
		for part := range slices.Chunk([]byte(body), int(size)+1) {
			_, _ = o.Write(part)
		}
		var members map[string]any
		if json.Unmarshal([]byte(body), &members) != nil || !o.Enough() {
			return
		}
		inputs, _ := members["inputs"].([]any)
		for _, input := range inputs {
			tensor, _ := input.(map[string]any)
			name, ok := tensor["name"].(string)
			if ok && len(name) <= 48 && !strings.Contains(name, "\uFFFD") && !slices.Contains(names, name) {
				t.Errorf("%q is not among %q", name, names)
			}
		}
	})
}

func TestIDMustPrecedeTensors(t *testing.T) {
	const id, tensor = "\x1a\x017", "\x2a\x03\x1a\x01\x01" // the tensor's shape has the number of the ID
	for fields, isValid := range map[string]bool{id + tensor: true, tensor + id: false} {
		m := peek.Messages{NeedsIDFirst: true, Input: func([]byte) error { return nil }}
		if _, err := m.Write(framed(0, []byte(fields))); (err == nil) != isValid || m.HasID != isValid {
			t.Errorf("%q: got %v, HasID %v", fields, err, m.HasID)
		}
	}
}
