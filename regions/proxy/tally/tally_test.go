package tally

import (
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"google.golang.org/protobuf/proto"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

func framed(b []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(b))), b...)
}

func encode(m proto.Message) []byte {
	b, _ := proto.Marshal(m)
	return framed(b)
}

func flag(name string, value bool) map[string]*pb.InferParameter {
	return map[string]*pb.InferParameter{name: {ParameterChoice: &pb.InferParameter_BoolParam{BoolParam: value}}}
}

func relay(through func(io.ReadCloser) io.ReadCloser, in []byte) []byte {
	out, _ := io.ReadAll(through(io.NopCloser(iotest.HalfReader(bytes.NewReader(in)))))
	return out
}

func counting(open *int) *Tally {
	return New(func(Request) (func(Response), error) {
		*open++
		return func(r Response) {
			if r.Last {
				*open--
			}
		}, nil
	})
}

func TestRequestEndsWithItsLastResponse(t *testing.T) {
	large := [][]byte{make([]byte, 100<<10)}
	response := func(problem, version string, last bool, data [][]byte) []byte {
		r := &pb.ModelInferResponse{ModelVersion: version, Parameters: flag(finalParameter, last), RawOutputContents: data}
		if data != nil {
			r.Outputs = []*pb.ModelInferResponse_InferOutputTensor{{Name: "y"}}
		}
		return encode(&pb.ModelStreamInferResponse{ErrorMessage: problem, InferResponse: r})
	}
	var (
		part, whole   = response("", "1", false, large), response("", "1", true, large)
		marker, empty = response("", "", true, nil), response("", "1", true, nil)
		tensors       = &pb.ModelInferRequest{Inputs: []*pb.ModelInferRequest_InferInputTensor{{Name: "x"}}, RawInputContents: large}
	)
	for name, tt := range map[string]struct {
		request   *pb.ModelInferRequest
		responses [][]byte
		hidesLast bool
	}{
		"coupled":                  {tensors, [][]byte{whole}, false},
		"coupled without outputs":  {tensors, [][]byte{empty}, false},
		"the same, with a version": {&pb.ModelInferRequest{ModelVersion: "1"}, [][]byte{empty}, false},
		"decoupled":                {tensors, [][]byte{part, part, marker}, true},
		"decoupled with a version": {&pb.ModelInferRequest{ModelVersion: "1"}, [][]byte{part, empty}, true},
		"no response":              {tensors, [][]byte{marker}, true},
		"marker wanted":            {&pb.ModelInferRequest{Parameters: flag(markerParameter, true)}, [][]byte{part, marker}, false},
		"marker declined":          {&pb.ModelInferRequest{Parameters: flag(markerParameter, false)}, [][]byte{part, marker}, true},
		"error, then marker":       {tensors, [][]byte{response("bad", "", false, nil), marker}, true},
		"rejected without its ID":  {&pb.ModelInferRequest{Id: "a"}, [][]byte{encode(&pb.ModelStreamInferResponse{ErrorMessage: "bad"})}, false},
		"server without flags":     {tensors, [][]byte{encode(&pb.ModelStreamInferResponse{})}, false},
		"unreadable parameters":    {&pb.ModelInferRequest{Parameters: flag(strings.Repeat("x", requestHeadSize), true)}, [][]byte{part}, false},
	} {
		open := 0
		tally := counting(&open)
		relay(tally.Requests, encode(tt.request))
		for i, r := range tt.responses {
			if open != 1 {
				t.Errorf("%s: %d requests are outstanding before response %d", name, open, i)
			}
			want := r
			if tt.hidesLast && i == len(tt.responses)-1 {
				want = nil
			}
			if got := relay(tally.Responses, r); !bytes.Equal(got, want) {
				t.Errorf("%s: the client got %d bytes of response %d, want %d", name, len(got), i, len(want))
			}
		}
		if open != 0 {
			t.Errorf("%s: %d requests stay outstanding", name, open)
		}
	}
}

func FuzzOnlyTheMarkerChanges(f *testing.F) {
	f.Add(encode(&pb.ModelInferRequest{ModelName: "m", Id: "stop", Parameters: flag(markerParameter, false)})[prefixSize:])
	f.Add(encode(&pb.ModelStreamInferResponse{InferResponse: &pb.ModelInferResponse{Parameters: flag(finalParameter, true)}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		tally := counting(new(int))
		if got := relay(tally.Responses, data); !bytes.Equal(got, data) {
			t.Fatalf("responses to no request changed to %x", got)
		}
		sent := relay(tally.Requests, framed(data))
		var got, want pb.ModelInferRequest
		if proto.Unmarshal(data, &want) != nil || bytes.Equal(sent, framed(data)) {
			return
		}
		proto.Merge(&want, &pb.ModelInferRequest{Parameters: flag(markerParameter, true)})
		if err := proto.Unmarshal(sent[prefixSize:], &got); err != nil || sizeIn(sent) != len(sent)-prefixSize || !proto.Equal(&got, &want) {
			t.Fatalf("the server got %v, %v; want %v", &got, err, &want)
		}
	})
}
