package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestRelayForwardsEachModelOfAStream(t *testing.T) {
	fleet := &grpcEchoer{}
	server := httptest.NewUnstartedServer(gateway.NewRelay(fleet))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()
	conn, err := grpc.NewClient(server.Listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	stream, err := inferencepb.NewGRPCInferenceServiceClient(conn).ModelStreamInfer(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, model := range []string{"llama", "mistral"} {
		_ = stream.Send(&inferencepb.ModelInferRequest{ModelName: model})
		if _, err := stream.Recv(); err != nil || string(fleet.last().Model) != model {
			t.Fatalf("%s was forwarded as %s: %v", model, fleet.last().Model, err)
		}
	}
}
