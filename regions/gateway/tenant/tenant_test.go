package tenant

import (
	"bytes"
	"strconv"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

var red = Root([32]byte{1}).Of("red")

func TestSequenceJSONKeepsTypesAndInvalidValues(t *testing.T) {
	own := strconv.FormatUint(red.Sequence("7"), 10)
	for value, want := range map[string]string{
		`7`: own, `"7"`: `"` + own + `"`, `"\u0037"`: `"` + own + `"`, `0`: `0`, `""`: `""`, `-1`: `-1`, `1.5`: `1.5`, `null`: `null`,
	} {
		if got := red.SequenceJSON(value); got != want {
			t.Errorf("%s became %s, want %s", value, got, want)
		}
	}
}

func TestValuesDependOnThePepper(t *testing.T) {
	if other := Root([32]byte{2}).Of("red"); other.Salt("") == red.Salt("") || other.Sequence("1") == red.Sequence("1") {
		t.Error("two peppers give a tenant the same values")
	}
}

func encode(tb testing.TB, id *pb.InferParameter) []byte {
	message, err := proto.Marshal(&pb.ModelInferRequest{ModelName: "m", Parameters: map[string]*pb.InferParameter{SequenceParameter: id}, RawInputContents: [][]byte{{1, 2}}})
	if err != nil {
		tb.Fatal(err)
	}
	return message
}

func TestReplaceSequence(t *testing.T) {
	own := red.Sequence("7")
	for _, tt := range [][2]*pb.InferParameter{
		{{ParameterChoice: &pb.InferParameter_Uint64Param{Uint64Param: 7}}, {ParameterChoice: &pb.InferParameter_Uint64Param{Uint64Param: own}}},
		{{ParameterChoice: &pb.InferParameter_StringParam{StringParam: "7"}}, {ParameterChoice: &pb.InferParameter_StringParam{StringParam: strconv.FormatUint(own, 10)}}},
		{{ParameterChoice: &pb.InferParameter_Int64Param{}}, {ParameterChoice: &pb.InferParameter_Int64Param{}}},
	} {
		message, want := encode(t, tt[0]), encode(t, tt[1])
		if got := red.ReplaceSequence(message[:len(message)-1]); !bytes.Equal(got, want[:len(want)-1]) {
			t.Errorf("%v: got %q, want %q without its last byte", tt[0], got, want)
		}
	}
}

func FuzzReplaceSequence(f *testing.F) {
	f.Add(encode(f, &pb.InferParameter{ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: 7}}))
	f.Fuzz(func(t *testing.T, message []byte) {
		var before, after pb.ModelInferRequest
		edited := red.ReplaceSequence(message)
		if proto.Unmarshal(message, &before) != nil {
			return
		}
		err := proto.Unmarshal(edited, &after)
		delete(before.Parameters, SequenceParameter)
		delete(after.Parameters, SequenceParameter)
		if err != nil || !proto.Equal(&before, &after) {
			t.Errorf("%v became %v, %v", &before, &after, err)
		}
	})
}

func FuzzReplaceRequestID(f *testing.F) {
	f.Add([]byte("\x0a\x01m\x1a\x017\x1a\x018"))
	f.Add([]byte("\x1a\x00\x18\x01"))
	f.Fuzz(func(t *testing.T, message []byte) {
		var want, got pb.ModelInferRequest
		edited := red.ReplaceRequestID(message)
		if proto.Unmarshal(message, &want) != nil {
			return
		}
		if want.Id != "" {
			want.Id = red.Prefix() + want.Id
		}
		if err := proto.Unmarshal(edited, &got); err != nil || !proto.Equal(&got, &want) {
			t.Errorf("got %v, %v, want %v", &got, err, &want)
		}
	})
}
