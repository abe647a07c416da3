package gateway

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// Route names of gRPC methods.
const (
	callInfer       = "model_infer"
	callStreamInfer = "model_stream_infer"
	callReady       = "model_ready"
	callMetadata    = "model_metadata"
	callConfig      = "model_config"
	callStatistics  = "model_statistics"
)

// service is the path prefix of Triton's gRPC service.
const service = "/inference.GRPCInferenceService/"

// grpcRoutes is the allowlist of gRPC methods, by path. Others get UNIMPLEMENTED, since
// PERMISSION_DENIED would suggest that another key could call them.
var grpcRoutes = map[string]route{
	service + "ModelInfer":       {name: callInfer},
	service + "ModelStreamInfer": {name: callStreamInfer},
	service + "ModelReady":       {name: callReady},
	service + "ModelMetadata":    {name: callMetadata},
	service + "ModelConfig":      {name: callConfig},
	service + "ModelStatistics":  {name: callStatistics},

	service + "ServerLive":         {name: routeHealth, serve: (*Gateway).liveCall},
	service + "ServerReady":        {name: routeHealth, serve: (*Gateway).readyCall},
	service + "ServerMetadata":     {name: routeServer, serve: (*Gateway).metadataCall},
	service + "RepositoryIndex":    {name: routeList, serve: (*Gateway).indexCall},
	"/grpc.health.v1.Health/Check": {name: routeHealth, serve: (*Gateway).checkCall},
}

// unimplemented returns gRPC's error for an unknown method.
func unimplemented() error {
	return &refusal{status: http.StatusNotImplemented, text: "unknown method"}
}

// notCall returns the error for a non-gRPC request to a gRPC path.
func notCall(r *http.Request) error {
	if r.ProtoMajor != 2 {
		return &refusal{status: http.StatusHTTPVersionNotSupported, text: "gRPC needs HTTP/2; with TLS, offer only h2, or ask the operator to set prefer_http2", closeConn: true}
	}
	return &refusal{status: http.StatusUnsupportedMediaType, text: "gRPC calls must have Content-Type application/grpc"}
}

// liveCall serves ServerLive. Field 1 of the response message is "live".
func (g *Gateway) liveCall(inbound *requestState) { rpc.Reply(inbound, rpc.Message(nil).Bool(1, true)) }

// readyCall serves ServerReady. Field 1 of the response message is "ready".
func (g *Gateway) readyCall(inbound *requestState) {
	rpc.Reply(inbound, rpc.Message(nil).Bool(1, g.opts.Ready()))
}

// metadataCall serves ServerMetadata. Fields 1 to 3 of the response message are
// the name, version and extensions.
func (g *Gateway) metadataCall(inbound *requestState) {
	m := rpc.Message(nil).String(1, serverName).String(2, g.opts.Version)
	for _, e := range extensions {
		m = m.String(3, e)
	}
	rpc.Reply(inbound, m)
}

// The states of a service in the gRPC health protocol (grpc.health.v1).
const (
	healthServing    = 1
	healthNotServing = 2
)

// checkCall serves Health/Check. Like Triton, it reports the server's readiness for any service
// name.
func (g *Gateway) checkCall(inbound *requestState) {
	state := uint64(healthNotServing)
	if g.opts.Ready() {
		state = healthServing
	}
	rpc.Reply(inbound, rpc.Message(nil).Enum(1, state))
}
