package wire

import (
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestAliasRoundTrip(t *testing.T) {
	payload, err := EncodeStatus(&core.Status{
		Region: "eu", Protocol: 1, Endpoints: []core.Endpoint{{Scheme: "http", Host: "eu.test", Port: 80}},
		Models: []core.ModelStatus{{Name: "chat", AliasOf: "llama"}, {Name: "llama"}},
	})
	var m Status
	if err != nil || proto.Unmarshal(payload, &m) != nil {
		t.Fatal("cannot encode the status:", err)
	}
	for _, c := range []struct {
		position uint32
		want     core.ModelName
	}{{m.GetModels()[0].GetAliasOf(), "llama"}, {0, ""}, {3, ""}, {math.MaxUint32, ""}} {
		m.Models[0].AliasOf = c.position
		payload, _ = proto.Marshal(&m)
		s, err := DecodeStatus(&Body{Kind: Kind_STATUS, Payload: payload})
		if err != nil || s.Models[0].AliasOf != c.want || s.Models[1].AliasOf != "" {
			t.Errorf("position %d: got %+v, %v; want an alias of %q", c.position, s, err, c.want)
		}
	}
}
