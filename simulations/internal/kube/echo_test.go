//go:build linux

package kube

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// echoClient calls the model echo of a real Triton through a gateway.
type echoClient struct{ address, key string }

func (e echoClient) overHTTP(transport *http.Transport) error {
	const body = `{"inputs":[{"name":"text_input","datatype":"BYTES","shape":[1],"data":["ahoy"]}]}`
	req, err := http.NewRequest(http.MethodPost, "http://"+e.address+"/v2/models/echo/infer", strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+e.key)
	resp, err := (&http.Client{Transport: transport, Timeout: time.Minute}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && !strings.Contains(string(text), `["ahoy"]`) {
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return err
}

func (e echoClient) onNewConnection() error {
	return e.overHTTP(&http.Transport{DisableKeepAlives: true})
}

func (e echoClient) overGRPC(conn *grpc.ClientConn) error {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+e.key), time.Minute)
	defer cancel()
	_, err := pb.NewGRPCInferenceServiceClient(conn).ModelInfer(ctx, &pb.ModelInferRequest{
		ModelName: "echo",
		Inputs: []*pb.ModelInferRequest_InferInputTensor{
			{Name: "text_input", Datatype: "BYTES", Shape: []int64{1}, Contents: &pb.InferTensorContents{BytesContents: [][]byte{[]byte("ahoy")}}},
		},
	})
	return err
}

// underLoad calls do while clients of three kinds send requests, none of which may fail. It returns their number.
func (e echoClient) underLoad(t *testing.T, do func()) (served int64) {
	conn, err := grpc.NewClient("passthrough:///"+e.address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDisableRetry())
	check(t, err)
	defer conn.Close()
	kept := new(http.Transport)
	defer kept.CloseIdleConnections()
	ctx, stop := context.WithCancel(t.Context())
	l := &load{stop: stop, served: map[string]int{}}
	for kind, send := range map[string]func() error{
		"HTTP":       e.onNewConnection,
		"keep-alive": func() error { return e.overHTTP(kept) },
		"gRPC":       func() error { return e.overGRPC(conn) },
	} {
		l.clients.Go(func() {
			for ; ctx.Err() == nil; client.Pause(ctx, 50*time.Millisecond) {
				l.record(kind, kind, send())
			}
		})
	}
	do()
	l.finish(t, "HTTP", "keep-alive", "gRPC")
	for _, n := range l.served {
		served += int64(n)
	}
	return served
}

// expectRefusal checks the status of so many requests that each replica gets one.
func (e echoClient) expectRefusal(t *testing.T, status string) {
	t.Helper()
	for range 20 {
		if err := e.onNewConnection(); err == nil || !strings.HasPrefix(err.Error(), status) {
			t.Errorf("got %v, want the status %s", err, status)
			return
		}
	}
}
