package kube

import (
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
)

func TestPortsOfStockServices(t *testing.T) {
	type offered = map[string]int32
	type numbers struct{ http, grpc, openAI, metrics uint16 }
	for what, c := range map[string]struct {
		offered offered
		want    numbers
	}{
		"vLLM's guide":        {offered{"http-mistral-7b": 8000}, numbers{http: 8000}},
		"production stack":    {offered{"service-port": 8000, "zmq-port": 55555, "ucx-port": 9999}, numbers{http: 8000}},
		"Triton's charts":     {offered{"http-inference-server": 8000, "grpc-inference-server": 8001, "metrics-inference-server": 8002}, numbers{8000, 8001, 0, 8002}},
		"Triton on GKE":       {offered{"http-inference-server": 8000, "grpc-inference-server": 8001, "http-metrics": 8002}, numbers{8000, 8001, 0, 8002}},
		"any only port":       {offered{"web": 80}, numbers{http: 80}},
		"only gRPC":           {offered{"grpc-triton": 8001}, numbers{grpc: 8001}},
		"two candidates":      {offered{"http-a": 80, "http-b": 81}, numbers{}},
		"two names of a port": {offered{"http-api": 8000, "http-metrics": 8000}, numbers{http: 8000}},
		"a sidecar":           {offered{"http": 8000, "metrics-envoy": 15090}, numbers{http: 8000}},
	} {
		var listed []discoveryv1.EndpointPort
		for name, number := range c.offered {
			listed = append(listed, port(name, number))
		}
		wanted := DefaultOptions("s").Ports
		p := wanted.find(listed)
		if got := (numbers{p.HTTP.Number, p.GRPC.Number, p.OpenAI.Number, p.Metrics.Number}); got != c.want {
			t.Errorf("%s: got %+v, want %+v", what, got, c.want)
		}
	}
}

func TestConfiguredPortNameMustMatch(t *testing.T) {
	wanted := Ports{HTTP: Port{Name: "api"}}
	if got := wanted.find([]discoveryv1.EndpointPort{port("web", 80)}); got.servesHTTP() {
		t.Errorf("got %+v, want no port", got)
	}
}
