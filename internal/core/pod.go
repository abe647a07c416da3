package core

import (
	"net/netip"
	"time"
)

// PodID names one inference server, unique within its region.
type PodID string

// Pod is one inference server as discovery reports it. HTTP or OpenAI must be set.
type Pod struct {
	ID      PodID
	HTTP    netip.AddrPort // KServe v2 over HTTP/1.1; zero if not served
	GRPC    netip.AddrPort // KServe v2 over gRPC; zero if not served
	OpenAI  netip.AddrPort // the OpenAI API; zero if not served
	Metrics netip.AddrPort // zero if not served
	// Models lists the models that the pod may serve. Probes determine which of
	// them are ready.
	Models []PodModel
	// Terminating pods finish their in-flight requests and get no new ones.
	Terminating bool
	// Unready pods fail their readiness probe in Kubernetes. They get requests only when the ready pods cannot take them.
	Unready bool `json:",omitempty"`
	// Host is the name to use in the Host header and for TLS. It may be empty.
	Host string
	// TLS requires TLS on all of the pod's ports.
	TLS bool
	// Path precedes the path of every request to the HTTP and OpenAI addresses, as /openai does in /openai/v1/models.
	// It is empty or begins with a slash, and needs no escaping.
	Path string
	// BasicAuth is the user and password of the pod's URL, encoded for HTTP basic authentication. It may be empty.
	BasicAuth string `json:"-"`
	// FindPorts lets the agent set GRPC and Metrics, which must be zero, to Triton's default ports if those prove to
	// be the same server's.
	FindPorts bool
	// Engine is the name of the pod's engine, such as "vllm". If it is empty, the agent detects the engine.
	Engine string
	// ServeAs, if not empty, is the name under which clients know the model that the pod calls OwnName. The pod then
	// serves only that model and its adapters. OwnName defaults to the pod's only model, or else to "ensemble".
	ServeAs, OwnName ModelName
}

// Addr returns the server's main address: HTTP if it is set, otherwise OpenAI.
func (p *Pod) Addr() netip.AddrPort {
	if p.HTTP.IsValid() {
		return p.HTTP
	}
	return p.OpenAI
}

// SameServer reports whether p and q serve the same protocol at the same [Pod.Addr].
func (p *Pod) SameServer(q *Pod) bool { return p.HTTP == q.HTTP && p.Addr() == q.Addr() }

// Frontend is a protocol port on which a pod accepts requests.
type Frontend uint8

// The frontends of a Triton server.
const (
	HTTP   Frontend = iota // KServe v2 over HTTP/1.1
	GRPC                   // KServe v2 over gRPC
	OpenAI                 // the OpenAI frontend
)

// String is the frontend's name in logs and metrics.
func (f Frontend) String() string {
	switch f {
	case GRPC:
		return "grpc"
	case OpenAI:
		return "openai"
	default:
		return "http"
	}
}

// At returns the address of a frontend, or the zero value if the pod lacks it.
func (p *Pod) At(f Frontend) netip.AddrPort {
	switch f {
	case GRPC:
		return p.GRPC
	case OpenAI:
		return p.OpenAI
	default:
		return p.HTTP
	}
}

// PodModel is a model that a pod may serve. Slots is the configured number of
// concurrent sequences, or 0 if unset.
type PodModel struct {
	Name  ModelName
	Slots int
}

// PodState is the health state of one model on one pod, as seen by an agent.
type PodState uint8

// The states of a pod. Only ready and warming pods are given new requests.
const (
	PodGone     PodState = iota // down, or never seen ready
	PodWarming                  // ready, but still in slow start
	PodReady                    // serving
	PodEjected                  // temporarily removed for errors
	PodDraining                 // finishing in-flight requests
)

// String is the state's name in logs, metrics and the admin API.
func (s PodState) String() string {
	switch s {
	case PodWarming:
		return "warming"
	case PodReady:
		return "ready"
	case PodEjected:
		return "ejected"
	case PodDraining:
		return "draining"
	default:
		return "gone"
	}
}

// Takes reports whether a pod in this state is given new requests.
func (s PodState) Takes() bool { return s == PodReady || s == PodWarming }

// ObservationKind is the kind of a health observation: what a probe or a request found out about a pod. The
// zero value means that the result was inconclusive.
type ObservationKind uint8

// Results that a probe or a request can observe.
const (
	SawReady    ObservationKind = iota + 1 // the model reported ready
	SawNotReady                            // the model reported not ready
	SawRefused                             // a fresh connection was refused or reset
	SawClosed                              // a fresh connection was closed without a byte: draining or dead
	SawTimeout                             // no response before the timeout
	SawLost                                // a request in flight lost its connection
	SawServed                              // a request completed
	SawAborted                             // a request was dropped before any output; some engines reject requests this way
	SawPaused                              // the engine reported that it is asleep, paused or draining
)

// String returns the name used in logs and metrics.
func (s ObservationKind) String() string {
	names := [...]string{"nothing", "ready", "not-ready", "refused", "closed", "timeout", "lost", "served", "aborted", "paused"}
	if int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

// BackendID is a map key that identifies one model on one pod.
type BackendID struct {
	Pod   PodID
	Model ModelName
}

// Observation is the result of one probe or request, for health checking.
type Observation struct {
	Pod   PodID
	Model ModelName
	Kind  ObservationKind
	Took  time.Duration // time to the response or failure
}
