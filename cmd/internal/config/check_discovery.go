package config

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/podsfile"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// sourceKeys lists the keys that apply to each discovery type.
var sourceKeys = map[string][]string{
	"static":     {"pods"},
	"file":       {"file"},
	"dns":        {"name", "srv", "family", "http_port", "grpc_port", "openai_port", "metrics_port", "models", "slots"},
	"kubernetes": {"name", "inference_pool", "namespace", "family", "http_port", "grpc_port", "openai_port", "metrics_port", "port_names", "models", "slots"},
}

func (c *checker) discovery(a *Agent) {
	c.nonEmpty("agent.discovery", len(a.Discovery)+len(a.Backends), "pass --backend if the file is for rhumb serve, or add a source of pods: - {type: static, pods: [{name: pod-1, http: 10.0.0.1:8000}]}")
	if _, err := BackendSources(a.Backends); err != nil {
		c.failWith("agent.backends", err, "correct that URL")
	}
	c.modelNames("agent.only_models", a.OnlyModels)
	c.modelNames("agent.expected_models", a.ExpectedModels)
	for i, name := range a.ExpectedModels {
		c.served(index("agent.expected_models", i), name, a)
	}
	names := map[string]string{}
	for i := range a.Discovery {
		d, at := &a.Discovery[i], index("agent.discovery", i)
		c.oneOf(at+".type", d.Type, "static", "file", "dns", "kubernetes")
		c.inapplicableKeys(at, d.Type)
		c.stated(at, d)
		switch d.Type {
		case "file":
			c.podFile(at+".file", d, names)
		case "dns":
			c.dnsName(at, d, names)
			c.podTemplate(at, d)
		case "kubernetes":
			c.service(at, d, names)
			c.podTemplate(at, d)
		default:
			c.staticSource(at, d, names)
		}
	}
}

// podFile checks that a pods file exists and is listed only once. Its contents are checked later, by
// checker.podFiles.
func (c *checker) podFile(path string, d *Discovery, names map[string]string) {
	if d.File == "" {
		c.fail(path, "is missing", "set it to a file that lists pods")
		return
	}
	c.file(path, &d.File, optional)
	if first, duplicate := names["file "+d.File]; duplicate {
		c.fail(path, fmt.Sprintf("%s is already used by %s", d.File, first), "list it once")
		c.unreadable[path] = true // avoid reporting its contents twice
		return
	}
	names["file "+d.File] = path
}

// inapplicableKeys rejects keys of other discovery types, which would be silently ignored.
func (c *checker) inapplicableKeys(at, typ string) {
	own, ok := sourceKeys[typ]
	if !ok {
		return
	}
	for _, key := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(sourceKeys))...)))) {
		if path := strict.Join(at, key); !slices.Contains(own, key) && c.doc.Has(path) {
			c.fail(path, "has no effect with type "+typ, "remove it")
		}
	}
}

func (c *checker) staticSource(at string, d *Discovery, names map[string]string) {
	c.nonEmpty(at+".pods", len(d.Pods), "list the pods: - {name: pod-1, http: 10.0.0.1:8000}")
	for j, p := range d.Pods {
		path := index(at+".pods", j)
		key, address := c.pod(path, p)
		if first, duplicate := names[p.Name]; duplicate {
			c.fail(path+".name", fmt.Sprintf("%q is already the name of %s", p.Name, first), "name each pod differently")
			continue
		}
		names[p.Name] = path
		if first, duplicate := names["at "+address]; duplicate && address != "" {
			c.fail(strict.Join(path, key), fmt.Sprintf("%s is already the address of %s", address, first), "list each server once, with all of its models")
		}
		names["at "+address] = path
	}
}

// pod checks a static pod, and returns the key and the address that identify its server.
func (c *checker) pod(at string, p Pod) (key, server string) {
	if len(p.Name) > 253 || !nameShape.MatchString(p.Name) {
		c.fail(at+".name", fmt.Sprintf("%q is not a valid pod name", p.Name), "use at most 253 characters from a-z, A-Z, 0-9, '.', '_' and '-'")
	}
	key, server = p.addresses().Parse(new(core.Pod), func(key, what, remedy string) { c.fail(strict.Join(at, key), what, remedy) })
	c.modelNames(at+".models", p.Models)
	between(c, at+".slots", p.Slots, 0, maxSlots)
	return key, server
}

func (p Pod) addresses() podsfile.Addresses {
	return podsfile.Addresses{HTTP: p.HTTP, GRPC: p.GRPC, OpenAI: p.OpenAI, Metrics: p.Metrics}
}

// dnsName checks the name of a DNS source. It does no lookup, since the name may not resolve on the
// machine that checks the file.
func (c *checker) dnsName(at string, d *Discovery, names map[string]string) {
	name := strings.ToLower(strings.TrimSuffix(d.Name, "."))
	_, err := netip.ParseAddr(name)
	switch first, duplicate := names[name]; {
	case err == nil:
		c.fail(at+".name", fmt.Sprintf("%q is an address, not a name", d.Name), "list it as a pod under type static")
	case !isServiceName(name):
		c.fail(at+".name", fmt.Sprintf("%q is not a valid DNS name", d.Name), "use a fully qualified name with a trailing dot, like triton-llama.inference.svc.cluster.local.")
	case duplicate:
		c.fail(at+".name", fmt.Sprintf("%q is already looked up by %s", d.Name, first), "list it once, with all of its models")
	default:
		names[name] = at
	}
	if strings.HasPrefix(d.Name, "_") && c.doc.Has(at+".srv") && !d.SRV {
		c.fail(at+".srv", fmt.Sprintf("%s can only have SRV records", d.Name), "remove it, or write the name without its first two labels")
	}
	if d.usesSRV() && c.doc.Has(at+".http_port") {
		c.fail(at+".http_port", "has no effect with SRV records, which include the port", "remove it")
	}
}

// isServiceName is like isName but allows the leading underscores of SRV names (RFC 2782).
func isServiceName(name string) bool {
	labels := strings.Split(name, ".")
	for i, l := range labels {
		labels[i] = strings.TrimPrefix(l, "_")
	}
	return isName(strings.Join(labels, "."))
}

// service checks the Service, namespace and port names of a Kubernetes source.
func (c *checker) service(at string, d *Discovery, names map[string]string) {
	// A pod may have a server on each of the Service's ports.
	name := fmt.Sprintln("service", d.Namespace, d.Name, d.HTTPPort, d.OpenAIPort, d.PortNames.HTTP, d.PortNames.OpenAI)
	switch first, duplicate := names[name]; {
	case d.InferencePool != "":
		c.inferencePool(at, d, names)
	case !labelShape().MatchString(d.Name):
		c.fail(at+".name", fmt.Sprintf("%q is not a valid Service name", d.Name), "write it as in Kubernetes, without the namespace, like triton-llama")
	case duplicate:
		c.fail(at+".name", fmt.Sprintf("%q is already watched by %s", d.Name, first), "list it once, with all of its models")
	default:
		names[name] = at
	}
	if d.Namespace != "" && !labelShape().MatchString(d.Namespace) {
		c.fail(at+".namespace", fmt.Sprintf("%q is not a namespace", d.Namespace), "write it as in Kubernetes, like inference")
	}
	for _, x := range [...]struct {
		key, name string
		port      int
	}{
		{"http", d.PortNames.HTTP, d.HTTPPort}, {"grpc", d.PortNames.GRPC, d.GRPCPort},
		{"openai", d.PortNames.OpenAI, d.OpenAIPort}, {"metrics", d.PortNames.Metrics, d.MetricsPort},
	} {
		path := strict.Join(at+".port_names", x.key)
		switch {
		case x.name != "" && !labelShape().MatchString(x.name):
			c.fail(path, fmt.Sprintf("%q is not a valid port name", x.name), "use the name from the Service, like "+x.key)
		case x.name != "" && x.port != 0:
			c.fail(path, "has no effect together with "+x.key+"_port", "keep one of them")
		}
	}
}

// inferencePool checks a Kubernetes source that follows an InferencePool.
func (c *checker) inferencePool(at string, d *Discovery, names map[string]string) {
	name := "pool " + d.Namespace + "/" + d.InferencePool
	switch first, duplicate := names[name]; {
	case d.Name != "":
		c.fail(at+".name", "has no effect together with inference_pool", "keep one of them")
	case d.PortNames != PortNames{}:
		c.fail(at+".port_names", "has no effect with inference_pool, whose ports have no names", "remove it")
	case !isName(d.InferencePool) || d.InferencePool != strings.ToLower(d.InferencePool):
		c.fail(at+".inference_pool", fmt.Sprintf("%q is not a valid InferencePool name", d.InferencePool), "write it as in Kubernetes, without the namespace, like llama-pool")
	case duplicate:
		c.fail(at+".inference_pool", fmt.Sprintf("%q is already watched by %s", d.InferencePool, first), "list it once, with all of its models")
	default:
		names[name] = at
	}
}

// podTemplate checks the settings that a DNS or Kubernetes source applies to every pod.
func (c *checker) podTemplate(at string, d *Discovery) {
	c.emptyOrOneOf(at+".family", d.Family, "ipv4", "ipv6")
	ports := map[int]string{}
	for _, p := range []struct {
		key  string
		port int
		is   int // effective port, after defaults
	}{{"http_port", d.HTTPPort, d.httpPort()}, {"grpc_port", d.GRPCPort, d.GRPCPort}, {"openai_port", d.OpenAIPort, d.OpenAIPort}, {"metrics_port", d.MetricsPort, d.MetricsPort}} {
		between(c, strict.Join(at, p.key), p.port, 0, maxPort)
		if other, duplicate := ports[p.is]; duplicate && (p.is != d.OpenAIPort || p.is == d.GRPCPort) {
			c.fail(strict.Join(at, p.key), fmt.Sprintf("%d is also the %s", p.is, other), "use a separate port for each protocol; "+podsfile.TritonPorts)
		}
		if p.is != 0 {
			ports[p.is] = p.key
		}
	}
	c.modelNames(at+".models", d.Models)
	between(c, at+".slots", d.Slots, 0, maxSlots)
}

const maxPort = 65535

func (c *checker) modelNames(path string, names []string) {
	for i, name := range names {
		c.modelName(index(path, i), name)
	}
	c.distinct(path, names)
}

// served checks that agent.only_models allows a model.
func (c *checker) served(path, name string, a *Agent) {
	if a.excludes(name) {
		c.fail(path, fmt.Sprintf("%q is not in agent.only_models", name), "add it there, or remove it here")
	}
}

func (a *Agent) excludes(name string) bool {
	return len(a.OnlyModels) > 0 && !slices.Contains(a.OnlyModels, name)
}

// maxPodsFile is the size limit that package discovery applies to a pods file.
const maxPodsFile = 1 << 20

// podFiles checks the contents of pods files. A daemon only warns about an invalid file, so that a bad edit
// cannot keep it from restarting. The daemon starts anyway and waits for the file to be fixed, while other
// regions serve the traffic.
func (c *checker) podFiles(a *Agent) {
	for i, d := range a.Discovery {
		path := index("agent.discovery", i) + ".file"
		if d.Type != "file" || !c.readable(path, d.File) {
			continue
		}
		text, err := userfile.ReadBytes(d.File, maxPodsFile)
		if err == nil {
			_, err = (podsfile.Rules{Most: maxSlots}).Decode(d.File, text)
		}
		report := c.doc.Report
		if c.serving {
			report = c.onWarning
		}
		var problems strict.Problems
		switch {
		case errors.As(err, &problems):
			for _, p := range problems {
				report(p)
			}
		case err != nil:
			report(c.at(path, err.Error(), "use a file that this user can read"))
		}
	}
}
