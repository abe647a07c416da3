package config

import (
	"net/netip"
	"time"
)

// Agent is what only a region's agent needs.
type Agent struct {
	Name      string      `mapstructure:"name"` // unique in its region
	Region    string      `mapstructure:"region"`
	Location  Location    `mapstructure:"location"`
	Endpoints []Endpoint  `mapstructure:"endpoints"`
	Models    []Model     `mapstructure:"models" reload:"live"` // empty: those that the pods list
	Discovery []Discovery `mapstructure:"discovery" reload:"live"`
	Listen    []string    `mapstructure:"listen"` // the gateway
	TLS       TLS         `mapstructure:"tls" reload:"live"`
	// Balance is how a pod is chosen among those of a model: least-connections,
	// round-robin, weighted, ip-hash, uri-hash, hash, peak-ewma or lanes.
	Balance string `mapstructure:"balance" default:"least-connections"`
	// LearnSlots learns the slots of pods that report none and for which none are
	// given.
	LearnSlots bool  `mapstructure:"learn_slots" default:"true"`
	Probe      Probe `mapstructure:"probe"`
	// Linger is how long a stopping agent still takes new requests: until clients
	// have heard that they go elsewhere.
	Linger   time.Duration `mapstructure:"linger" default:"25s" reload:"live"`
	Limits   Limits        `mapstructure:"limits"`
	Auth     Auth          `mapstructure:"auth" reload:"live"`
	Upstream Upstream      `mapstructure:"upstream"`
	// ExtraPaths are further paths whose POST requests go to the pods' OpenAI port.
	ExtraPaths []string `mapstructure:"extra_paths" reload:"live"`
}

// Probe says how pods are probed beyond whether they are ready.
type Probe struct {
	// Canary is how often a pod whose requests don't show that it serves is asked
	// to generate a token: a duration of 10 s or more, or off.
	Canary string `mapstructure:"canary" default:"off"`
	// CanaryText is what it generates from.
	CanaryText string `mapstructure:"canary_text" default:"Hello"`
}

// Location is a place in degrees, north and east positive. The code of a cloud provider's region can
// stand for it, like aws/us-east-1.
type Location struct {
	Lat float64 `mapstructure:"lat"`
	Lon float64 `mapstructure:"lon"`
}

// Endpoint is a public address of the region: scheme, host and port. Addresses
// are what DNS answers for it; an URL whose host is an address needs none.
type Endpoint struct {
	URL       string       `mapstructure:"url"`
	Addresses []netip.Addr `mapstructure:"addresses"`
}

// Model is a model that the region serves.
type Model struct {
	Name string `mapstructure:"name"` // as the engine spells it
	// Base makes this a LoRA adapter of another model, if the engine does not mark it as one.
	Base string `mapstructure:"base"`
	// Host is the model's DNS label; empty derives it from the name.
	Host string `mapstructure:"host"`
	// Slots is how many sequences a pod runs at once; 0 asks the pod.
	Slots int `mapstructure:"slots"`
	// Balance is how a pod is chosen for this model; empty is the agent's.
	Balance string `mapstructure:"balance"`
	// Affinity is what requests have in common that balance hash keeps on one pod:
	// header:NAME, cookie:NAME, key, uri, client or prompt.
	Affinity string `mapstructure:"affinity"`
	// Profile names the model's request format, which resuming a stream on Triton's
	// KServe ports requires; see resume.Names.
	Profile string `mapstructure:"profile"`
	// Replay says whether generation that was lost before its first event is sent again
	// elsewhere, and Resume whether cut streams go on elsewhere: on (as if empty) or off.
	// An explicit "resume: on" also sets agent.Model.TrustVersion.
	Replay string `mapstructure:"replay"`
	Resume string `mapstructure:"resume"`
	// QueueWait is for how long its requests wait for a free slot where no region has one,
	// unless they say so themselves; 0 is agent.limits.queue_wait.
	QueueWait time.Duration `mapstructure:"queue_wait"`
}

// Discovery is one source of pods, of type static, file, dns or kubernetes. The
// first two list each pod. The others find the pods' addresses, and the other keys
// say what each pod offers there.
type Discovery struct {
	Type string `mapstructure:"type"`
	Pods []Pod  `mapstructure:"pods"` // static
	File string `mapstructure:"file"` // of type file: it lists pods and is read each second

	// Name is of type dns that of a headless Service, where a dot at its end spares the
	// search domains, and of type kubernetes the Service's own.
	Name string `mapstructure:"name"`
	// SRV asks for SRV records, which have the pods' HTTP ports; so does a name that
	// begins with an underscore.
	SRV bool `mapstructure:"srv"`
	// Namespace is the Service's, of type kubernetes; empty is the agent's own.
	Namespace string `mapstructure:"namespace"`
	// Family is ipv4 or ipv6 for a name whose servers have both. Empty takes all
	// addresses of a name, each as a pod, and one of each pod where they are told apart.
	Family string `mapstructure:"family"`
	// Ports are the same on each pod. With type kubernetes 0 is the port that the
	// Service names so; with dns HTTPPort is 8000, Triton's own, and 0 else not offered.
	HTTPPort    int `mapstructure:"http_port"`
	GRPCPort    int `mapstructure:"grpc_port"`
	OpenAIPort  int `mapstructure:"openai_port"`
	MetricsPort int `mapstructure:"metrics_port"`
	// PortNames are the Service's names of the ports, of type kubernetes.
	PortNames PortNames `mapstructure:"port_names"`
	Models    []string  `mapstructure:"models"` // empty: every model of the agent
	Slots     int       `mapstructure:"slots"`  // 0: the model's
}

// PortNames are names of a Service's ports; an empty one is the key itself.
type PortNames struct {
	HTTP    string `mapstructure:"http"`
	GRPC    string `mapstructure:"grpc"`
	OpenAI  string `mapstructure:"openai"`
	Metrics string `mapstructure:"metrics"`
}

// Pod is one inference server, with HTTP, OpenAI or both. Addresses are IP:port; an empty one means that
// the pod does not offer that service.
type Pod struct {
	Name    string   `mapstructure:"name"`
	HTTP    string   `mapstructure:"http"`
	GRPC    string   `mapstructure:"grpc"`
	OpenAI  string   `mapstructure:"openai"`
	Metrics string   `mapstructure:"metrics"`
	Models  []string `mapstructure:"models"` // empty: every model of the agent
	Slots   int      `mapstructure:"slots"`  // 0: the model's
}

// Limits bounds a request at the gateway. There is no limit on a whole request
// unless total_timeout sets one: a stream may run for hours as long as bytes flow.
type Limits struct {
	Body             Size          `mapstructure:"body" default:"100MiB" reload:"live"`             // request body
	Header           Size          `mapstructure:"header" default:"32KiB"`                          // request line and headers
	HeaderTimeout    time.Duration `mapstructure:"header_timeout" default:"5s"`                     // to receive them
	ConnectTimeout   time.Duration `mapstructure:"connect_timeout" default:"2s"`                    // to a pod or a region
	FirstByteTimeout time.Duration `mapstructure:"first_byte_timeout" default:"600s" reload:"live"` // of a pod's answer
	ReadTimeout      time.Duration `mapstructure:"read_timeout" default:"600s" reload:"live"`       // between two tokens
	// Queue is how many requests of a model may wait for a free slot, and QueueWait for
	// how long, unless they say so themselves.
	Queue        int           `mapstructure:"queue" default:"1024"`
	QueueWait    time.Duration `mapstructure:"queue_wait" default:"30s"`
	TotalTimeout time.Duration `mapstructure:"total_timeout" default:"0s" reload:"live"`  // of a whole request; 0: none
	WriteTimeout time.Duration `mapstructure:"write_timeout" default:"30s" reload:"live"` // for a client to take the next KiB
	IdleTimeout  time.Duration `mapstructure:"idle_timeout" default:"60s"`                // between two requests of a connection
	// StreamIdleTimeout is how long a stream of gRPC may wait for its client between two
	// requests.
	StreamIdleTimeout time.Duration `mapstructure:"stream_idle_timeout" default:"600s" reload:"live"`
	// ResumeWait is how long the rest of a stream waits where no pod can go on with it.
	ResumeWait   time.Duration `mapstructure:"resume_wait" default:"5s" reload:"live"`
	DrainTimeout time.Duration `mapstructure:"drain_timeout" default:"600s" reload:"live"` // for requests in flight at shutdown

	Connections          int           `mapstructure:"connections" default:"50000" reload:"live"`           // at once
	ConnectionsPerClient int           `mapstructure:"connections_per_client" default:"2000" reload:"live"` // of an IPv4 address or an IPv6 /64; trusted proxies have no limit
	ConnectionAge        time.Duration `mapstructure:"connection_age" default:"5m" reload:"live"`           // give or take a fifth; then its client is asked to open another
	// Memory is what may be alive in the process; 0 means four fifths of GOMEMLIMIT,
	// or no limit without one.
	Memory Size `mapstructure:"memory" default:"0B" reload:"live"`
}

// Auth says who may use the gateway.
type Auth struct {
	Mode       string `mapstructure:"mode" default:"none"` // none, or keys
	KeysFile   string `mapstructure:"keys_file"`
	PepperFile string `mapstructure:"pepper_file"`
}

// Upstream holds the credential and TLS settings for pods.
type Upstream struct {
	// CredentialFile holds the pods' API key as its only line.
	CredentialFile string `mapstructure:"credential_file" reload:"live"`
	// Header carries the key. Empty sends it as a bearer token in Authorization.
	Header string      `mapstructure:"header" reload:"live"`
	TLS    UpstreamTLS `mapstructure:"tls"`
}

// UpstreamTLS configures TLS to pods.
type UpstreamTLS struct {
	Enabled    bool   `mapstructure:"enabled" default:"false"`
	CAFile     string `mapstructure:"ca_file" reload:"live"`     // empty: the system's roots
	ServerName string `mapstructure:"server_name" reload:"live"` // empty: the pod's IP address
	// CertFile and KeyFile are an optional client certificate.
	CertFile string `mapstructure:"cert_file" reload:"live"`
	KeyFile  string `mapstructure:"key_file" reload:"live"`
	// Ports limits TLS to some of http, grpc, openai and metrics.
	Ports []string `mapstructure:"ports"`
}
