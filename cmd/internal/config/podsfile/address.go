package podsfile

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// Addresses holds a pod's addresses as they are written: each is HOST:PORT, a URL, or empty.
type Addresses struct{ HTTP, GRPC, OpenAI, Metrics string }

// TritonPorts is a hint for errors about mixed-up ports.
const TritonPorts = "Triton's ports are 8000, 8001 for gRPC, 8002 for metrics and 9000 for OpenAI"

// Parse sets the addresses, Host, TLS, Path, BasicAuth, Engine and names of p, and
// calls fail for each key that is wrong. An address with a host name gets
// only its port; package discovery resolves the name. Parse returns the key and the HOST:PORT/PATH that identify the server.
func (a Addresses) Parse(p *core.Pod, fail func(key, what, remedy string)) (key, server string) {
	keys, scheme := map[string]string{}, ""
	for _, x := range [...]struct {
		key, text, path string
		into            *netip.AddrPort
	}{{"http", a.HTTP, apiPath, &p.HTTP}, {"grpc", a.GRPC, "", &p.GRPC}, {"openai", a.OpenAI, apiPath, &p.OpenAI}, {"metrics", a.Metrics, "/metrics", &p.Metrics}} {
		if x.text == "" && (x.key != "http" || a.OpenAI != "") {
			continue
		}
		at, ok := parseAddress(x.text, x.path)
		other, duplicate := keys[at.String()]
		switch {
		case !ok && strings.Contains(x.text, "#"):
			fail(x.key, "is not a valid URL, or has a wrong fragment", "write it like http://HOST:8000#engine=vllm&serve_as=llama")
		case !ok && strings.ContainsAny(x.text, "@?"): // not quoted, because it may hold a secret
			fail(x.key, "has a query, or is not a valid URL", "write it like https://USER:PASSWORD@HOST with the password percent-encoded, or use agent.upstream.credential_file")
		case !ok:
			fail(x.key, fmt.Sprintf("%q is not the address of a pod", x.text), "write it like 10.0.0.1:8000, [fd00::1]:8000, gpu-1:8000 or https://gpu-1.example.com")
		case duplicate && (other == "grpc" || x.key != "openai" && other != "openai"):
			fail(x.key, fmt.Sprintf("%s is also the %s address", at, other), "use a separate address for each protocol; "+TritonPorts)
		case at.name != "" && p.Host != "" && at.name != p.Host:
			fail(x.key, fmt.Sprintf("the pod already has the host name %s", p.Host), "use one name for all of a pod's ports")
		case at.scheme != "" && scheme != "" && at.scheme != scheme:
			fail(x.key, "the pod has both http and https URLs", "write HOST:PORT, and list the encrypted ports in agent.upstream.tls.ports")
		case at.basicAuth != "" && p.BasicAuth != "" && at.basicAuth != p.BasicAuth:
			fail(x.key, "the pod's URLs have different users or passwords", "write them in only one; they apply to all of the pod's ports")
		case at.stated != (stated{}) && (stated{p.Engine, p.OwnName, p.ServeAs}) != (stated{}):
			fail(x.key, "the pod has two URLs with a fragment", "write it in only one; it applies to all of the pod's ports")
		case x.path == apiPath && server != "" && at.prefix != p.Path:
			fail(x.key, "the http and openai addresses have different paths", "give both the same path, or only one of them")
		default:
			*x.into, keys[at.String()] = at.AddrPort, x.key
			p.Host, scheme = cmp.Or(p.Host, at.name), cmp.Or(scheme, at.scheme)
			p.BasicAuth = cmp.Or(p.BasicAuth, at.basicAuth)
			if at.stated != (stated{}) {
				p.Engine, p.OwnName, p.ServeAs = at.stated.engine, at.stated.ownName, at.stated.serveAs
			}
			if server == "" && (x.key == "http" || x.key == "openai") {
				key, server, p.Path = x.key, at.String()+at.prefix, at.prefix
			}
		}
	}
	p.TLS = scheme == "https"
	p.FindPorts = key == "http" && scheme != "" && len(keys) == 1 // a lone URL, as rhumb join writes for --backend
	return key, server
}

// address is one parsed address. If it has a name, AddrPort has only a port.
type address struct {
	netip.AddrPort
	scheme, name string
	prefix       string // see [core.Pod.Path]
	basicAuth    string // see [core.Pod.BasicAuth]
	stated       stated
}

// stated holds the settings in a URL's fragment.
type stated struct {
	engine           string
	ownName, serveAs core.ModelName
}

// String returns HOST:PORT.
func (a address) String() string {
	if a.name == "" {
		return a.AddrPort.String()
	}
	return net.JoinHostPort(a.name, strconv.Itoa(int(a.Port())))
}

// hostName allows underscores, which names of containers may have. The last label is not a number, so that a mistyped IP
// address is an error.
var hostName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^([\w-]{1,63}\.)*[\w-]*[a-z][\w-]*\.?$`) })

// apiPath is the path with which the base URL of an API may end.
const apiPath = "/v1"

// parseAddress parses HOST:PORT, or an http or https URL whose path is empty or equal to path. Only apiPath may have a
// prefix.
func parseAddress(text, path string) (a address, ok bool) {
	if strings.Contains(text, "://") {
		pod, err := discovery.ParseURL(text)
		if err != nil {
			return a, false
		}
		u, _ := url.Parse(text) // ParseURL has parsed it
		a.prefix = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), path)
		if a.prefix != "" && path != apiPath {
			return a, false
		}
		a.scheme, a.basicAuth, text = u.Scheme, pod.BasicAuth, string(pod.ID)
		a.stated = stated{pod.Engine, pod.OwnName, pod.ServeAs}
	}
	host, number, _ := net.SplitHostPort(text) // an error leaves number empty
	port, err := strconv.ParseUint(number, 10, 16)
	if err != nil || port == 0 {
		return a, false
	}
	addr, err := netip.ParseAddr(host)
	if a.AddrPort = netip.AddrPortFrom(addr, uint16(port)); err == nil {
		return a, !addr.IsUnspecified()
	}
	a.name = strings.ToLower(host)
	return a, len(host) <= 254 && hostName().MatchString(a.name)
}
