package deploy

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestDaemons checks the manifests against the rhumb binary.
func TestDaemons(t *testing.T) {
	w := load(t)
	w.rhumb = rhumbtest.Binary(t)
	var found problems
	if w.objects, found = decode(w.files); len(found) > 0 {
		t.Fatal(found)
	}
	for _, c := range []check{
		{"configurations", checkConfigs, []mutation{
			{"agent.yaml", "region: eu-west\n", "regoin: eu-west\n", "agent.regoin: no such key"},
			{"agent.yaml", "RHUMB_AGENT_NAME", "RHUMB_AGENT_NAMES", "agent.name"},
			{"agent.yaml", "$(POD_IP):7946", "$(POD_IP)", "gossip.bind"},
			{"agent.yaml", "token_file: /etc/rhumb/admin/token", "", "without a token and TLS"},
			{"director.yaml", "serial: 1", "serial: 0", "zone.serial"},
			{"director.yaml", `args: ["director"`, `args: ["agent"`, "is for [director]"},
			{"director.yaml", "config/director.yaml\"", "config/directors.yaml\"", "has no key directors.yaml"},
			{"agent.yaml", `"--config", "/etc/rhumb/config/agent.yaml"`, "", "names no configuration"},
		}},
		{"files", checkFiles, []mutation{
			{"agent.yaml", "fleet/eu-west.pem", "fleet/eu-north.pem", "/etc/rhumb/fleet/eu-north.pem: the Secret rhumb-region has no such key"},
			{"README.md", "--from-file=token=admin.token", "--from-file=admin.token", "/etc/rhumb/admin/token: the Secret rhumb-admin has no such key"},
			{"agent.yaml", "mountPath: /etc/rhumb/admin,", "mountPath: /etc/rhumb/adm,", "/etc/rhumb/admin/token: nothing is mounted there"},
			{"director.yaml", "mountPath: /var/lib/rhumb}", "mountPath: /var/lib/rhumb, readOnly: true}", "can't be written"},
			{"policy.yaml", "policy.yaml:", "access.yaml:", "the ConfigMap rhumb-policy has no such key"},
			{"director.yaml", "director.state", "state/director.state", "its folder is not there"},
		}},
		{"journals", checkJournals, []mutation{
			{"director.yaml", "path: /var/lib/rhumb/director.journal", "", "keeps no journal"},
			{"director.yaml", "size: 512MiB", "size: 1GiB", "the journal of 1GiB leaves no room for the state"},
			{"director.yaml", "{storage: 1Gi}", "{storage: 500Mi}", "the journal of 512MiB leaves no room"},
		}},
		{"flags", checkFlags, []mutation{
			{"agent.yaml", `"--config"`, `"--conf"`, "rhumb agent has no flag --conf"},
			{"director.yaml", `"director", "--config"`, `"director", "--verbose", "--config"`, "rhumb director has no flag --verbose"},
			{"director.yaml", `"director", "--config"`, `"direct", "--config"`, "rhumb has no command direct"},
			{"README.md", "keygen gossip", "keygen gosip", "rhumb keygen has no command gosip"},
			{"README.md", "eu-west --endpoint", "eu-west --endpoints", "rhumb keygen region has no flag --endpoints"},
			{"check.yaml", "--key-file", "--key", "rhumb check regions has no flag --key"},
			{"README.md", "check fleet --wait", "check fleet --for", "rhumb check fleet has no flag --for"},
		}},
		{"ports", checkPorts, []mutation{
			{"agent.yaml", "containerPort: 8000", "containerPort: 8001", "nothing listens on TCP 8001"},
			{"agent.yaml", "- :8000", "- :8001", "TCP 8001 of the configuration is no port"},
			{"director.yaml", "- {name: dns-udp, containerPort: 5300, protocol: UDP}", "", "UDP 5300 of the configuration is no port"},
			{"director.yaml", "- :5300", "- 127.0.0.1:5300", "listens on 127.0.0.1:5300, which nobody else can reach"},
		}},
		{"probes", checkProbes, []mutation{
			{"agent.yaml", ", scheme: HTTPS", "", "asks admin by HTTP, which is served by HTTPS"},
			{"agent.yaml", "port: admin, scheme", "port: gateway, scheme", "asks gateway by HTTPS, which is served by HTTP"},
			{"agent.yaml", "port: admin, scheme", "port: adm, scheme", "has no TCP port adm"},
			{"agent.yaml", "terminationGracePeriodSeconds: 1 ", "", "a frozen agent would get the time for a drain"},
			{"triton.yaml", "/v2/models/llama/ready, port: http", "/v2/models/llama/ready, port: openai", "which does not serve /v2"},
			{"triton.yaml", "/v2/models/llama/ready", "/v2/models/mistral/ready", "no agent has the model mistral"},
			{"director.yaml", "          livenessProbe:\n            httpGet: {path: \"/healthz?live\", port: admin, scheme: HTTPS}\n            periodSeconds: 10\n            timeoutSeconds: 5\n            failureThreshold: 6\n", "", "lacks a probe"},
			{"director.yaml", "tcpSocket: {port: dns}", "tcpSocket: {port: dnss}", "has no TCP port dnss"},
			{"director.yaml", "tcpSocket: {port: dns}", "httpGet: {path: /readyz, port: admin, scheme: HTTPS}", "every cut-off director"},
		}},
		{"times", checkTimes, []mutation{
			{"agent.yaml", "terminationGracePeriodSeconds: 660", "terminationGracePeriodSeconds: 600", "is killed after 600 s, before its 625 s"},
			{"agent.yaml", "drain_timeout: 600s", "drain_timeout: 3600s", "before its 3625 s"},
			{"triton.yaml", "terminationGracePeriodSeconds: 630", "", "is killed after 30 s, before its 600 s"},
			{"ingress.yaml", `proxy-read-timeout: "600"`, `proxy-read-timeout: "60"`, "proxy-read-timeout is 60, read_timeout 600"},
			{"agent.yaml", "body: 100MiB", "body: 200MiB", "proxy-body-size is 100m, body 200MiB"},
		}},
		{"discovery", checkDiscovery, []mutation{
			{"agent.yaml", "name: triton-llama", "name: triton", "there is no Service triton in inference"},
			{"agent.yaml", "        namespace: inference\n", "        namespace: default\n", "there is no Service triton-llama in default"},
			{"triton.yaml", "{name: http, port: 8000", "{name: web, port: 8000", "triton-llama has no port http"},
			{"triton.yaml", "- {name: metrics, port: 8002, targetPort: openai}", "", "triton-llama has no port metrics"},
			{"triton.yaml", "{name: http, port: 8000, targetPort: http}", "{name: http, port: 8000, targetPort: grpc}", "the port http is grpc of triton-llama"},
			{"agent.yaml", slicesSource, dnsSource("triton.inference.svc.cluster.local.", 8000, 9000), "no headless Service has the name triton.inference.svc"},
			{"agent.yaml", slicesSource, dnsSource("triton-llama.inference.svc.cluster.local", 8000, 9000), "no headless Service has the name"},
			{"agent.yaml", slicesSource, dnsSource("triton-llama.inference.svc.cluster.local.", 8000, 8003), "triton-llama has no TCP port 8003"},
			{"agent.yaml", slicesSource, dnsSource("triton-llama.inference.svc.cluster.local.", 8001, 9000), "8001 is the port grpc of triton-llama, not http"},
			{"triton.yaml", "clusterIP: None", "clusterIP: \"\"", "no headless Service has the name"},
			{"triton.yaml", "publishNotReadyAddresses: true", "", "leaves out pods that are not ready"},
			{"triton.yaml", "ipFamilyPolicy: SingleStack", "ipFamilyPolicy: PreferDualStack", "may have two addresses for a pod"},
		}},
		{"jobs", checkJobs, []mutation{
			{"check.yaml", "- inference.example.com", "- example.com", "asks for the zone example.com, which no director has"},
			{"check.yaml", "https://rhumb-ns1-admin.", "https://rhumb-ns1.", "the Service rhumb-ns1 has no port 8088"},
			{"check.yaml", "https://rhumb-ns1-admin.", "https://rhumb-ns2.", "there is no Service rhumb-ns2"},
			{"check.yaml", "https://rhumb-ns1-admin.", "http://rhumb-ns1-admin.", "asks admin by http, which is served by https"},
			{"check.yaml", "{key: token, path: token}, ", "", "/etc/rhumb/admin/token: the Secret rhumb-admin is not mounted with such a key"},
			{"check.yaml", "--key-file=/etc/rhumb/check/key", "--key-file=/etc/rhumb/check/token", "/etc/rhumb/check/token: the Secret rhumb-check"},
			{"README.md", "DNS:rhumb-ns1-admin.inference.svc", "DNS:rhumb-ns1", "the admin API's certificate is not for rhumb-ns1-admin.inference.svc"},
		}},
		{"triton", checkTriton, []mutation{
			{"triton.yaml", "--enable-kserve-frontends", "--enable-kserve", "Triton has no flag --enable-kserve"},
			{"triton.yaml", "--openai-port=9000", "--openai-port=9001", "the port openai is not 9001"},
			{"triton.yaml", "mountPath: /var/lib/triton}", "mountPath: /var/lib/triton, readOnly: true}", "has no writable home directory"},
			{"triton.yaml", "--model-repository=/models", "--model-repository=/model", "/model is no mount"},
		}},
	} {
		c.run(t, w)
	}
}

// folder holds files shared between tests. TestMain removes it.
var folder string

func TestMain(m *testing.M) {
	var err error
	if folder, err = os.MkdirTemp("", "rhumb-deploy"); err != nil {
		panic(err)
	}
	if err := os.Setenv("RHUMB_HOME", folder); err != nil { // rhumb init must not replace the developer's context
		panic(err)
	}
	code := m.Run()
	_ = os.RemoveAll(folder)
	os.Exit(code)
}

// settings holds the configuration fields that the manifests must agree with.
type settings struct {
	Admin struct {
		Listen string
		TLS    map[string]string
	}
	Gossip struct{ Bind string }
	Zone   struct{ Name string }
	Agent  *struct {
		Models []struct {
			Name  string
			Slots int64
		}
		Discovery []struct {
			Type, Name, Namespace string
			HTTPPort              int      `json:"http_port"`
			MetricsPort           int      `json:"metrics_port"`
			GRPCPort              int      `json:"grpc_port"`
			Models                []string `json:"models"`
		}
		Listen      []string
		PlainListen []string `json:"plain_listen"`
		TLS         map[string]string
		Linger      string
		Limits      struct {
			Body         string
			ReadTimeout  string `json:"read_timeout"`
			WriteTimeout string `json:"write_timeout"`
			DrainTimeout string `json:"drain_timeout"`
		}
	}
	Director *struct {
		Journal  struct{ Path, Size string }
		DNS      struct{ Listen []string }
		Redirect struct {
			Listen []string
			TLS    map[string]string
		}
	}
}

// daemon is a container that runs rhumb.
type daemon struct {
	workload
	c    *corev1.Container
	text string // its configuration
	settings
	env []string
}

// daemons returns the containers that run rhumb, and reports those without a usable configuration.
func (w *fixture) daemons() (all []daemon, found problems) {
	for _, x := range w.workloads() {
		for i := range x.pod.Spec.Containers {
			c := &x.pod.Spec.Containers[i]
			if !runsRhumb(c) || x.selector == nil {
				continue
			}
			at := slices.Index(c.Args, "--config")
			if at < 1 || at+1 == len(c.Args) {
				found.add(x, "names no configuration")
				continue
			}
			v, key, _ := x.mounted(c, c.Args[at+1])
			if v == nil || v.ConfigMap == nil {
				found.add(x, "%s is in no ConfigMap", c.Args[at+1])
				continue
			}
			d := daemon{workload: x, c: c, env: environment(c, "10.244.1.7", x.GetName()+"-7d9f8b6c5d-x2x8z")}
			if m := get[*corev1.ConfigMap](w)[v.ConfigMap.Name]; m != nil {
				d.text = m.Data[key]
			}
			if err := yaml.Unmarshal([]byte(d.text), &d.settings); d.text == "" || err != nil {
				found.add(x, "the ConfigMap %s has no key %s: %v", v.ConfigMap.Name, key, err)
				continue
			}
			all = append(all, d)
		}
	}
	return all, found
}

// mounted returns the volume containing a path, and the path within it. The volume is nil for a
// StatefulSet's claim template.
func (x *workload) mounted(c *corev1.Container, path string) (v *corev1.Volume, in string, m *corev1.VolumeMount) {
	for i := range c.VolumeMounts {
		if rest, ok := strings.CutPrefix(path, c.VolumeMounts[i].MountPath+"/"); ok {
			m, in = &c.VolumeMounts[i], rest
		}
	}
	for i := range x.pod.Spec.Volumes {
		if m != nil && x.pod.Spec.Volumes[i].Name == m.Name {
			v = &x.pod.Spec.Volumes[i]
		}
	}
	return v, in, m
}

// environment returns a container's environment for a given pod address and name.
func environment(c *corev1.Container, address, name string) []string {
	var env []string
	known := map[string]string{}
	for _, e := range c.Env {
		value := e.Value
		if e.ValueFrom != nil && e.ValueFrom.FieldRef != nil {
			value = map[string]string{"status.podIP": address, "metadata.name": name}[e.ValueFrom.FieldRef.FieldPath]
		}
		for k, v := range known {
			value = strings.ReplaceAll(value, "$("+k+")", v)
		}
		known[e.Name] = value
		env = append(env, e.Name+"="+value)
	}
	return env
}

// listener is a configured listen address.
type listener struct {
	address  string
	protocol corev1.Protocol
	tls      bool
}

func (d *daemon) listeners() []listener {
	bind := d.Gossip.Bind
	for _, e := range d.env {
		if value, ok := strings.CutPrefix(e, "RHUMB_GOSSIP_BIND="); ok {
			bind = value
		}
	}
	out := []listener{
		{d.Admin.Listen, corev1.ProtocolTCP, len(d.Admin.TLS) > 0},
		{bind, corev1.ProtocolTCP, false},
		{bind, corev1.ProtocolUDP, false},
	}
	if d.Agent != nil {
		for _, a := range d.Agent.Listen {
			out = append(out, listener{a, corev1.ProtocolTCP, len(d.Agent.TLS) > 0})
		}
		for _, a := range d.Agent.PlainListen {
			out = append(out, listener{a, corev1.ProtocolTCP, false})
		}
	}
	if d.Director != nil {
		for _, a := range d.Director.DNS.Listen {
			out = append(out, listener{a, corev1.ProtocolTCP, false}, listener{a, corev1.ProtocolUDP, false})
		}
		for _, a := range d.Director.Redirect.Listen {
			out = append(out, listener{a, corev1.ProtocolTCP, len(d.Director.Redirect.TLS) > 0})
		}
	}
	return out
}

// port is the number after the last colon.
func (l listener) port() string { return l.address[strings.LastIndexByte(l.address, ':')+1:] }

func checkConfigs(w *fixture) problems {
	all, found := w.daemons()
	for _, d := range all {
		file := filepath.Join(folder, "check.yaml")
		if err := os.WriteFile(file, []byte(d.text), 0o600); err != nil {
			found.add(d, "%v", err)
			continue
		}
		cmd := exec.Command(w.rhumb, "check", "config", "--skip-files", "-o", "json", file)
		cmd.Env = d.env
		var errs bytes.Buffer
		cmd.Stderr = &errs
		out, err := cmd.Output()
		if err != nil {
			found.add(d, "%v: %s", err, errs.String())
			continue
		}
		var verdict struct{ Roles []string }
		if err := json.Unmarshal(out, &verdict); err != nil || !slices.Equal(verdict.Roles, d.c.Args[:1]) {
			found.add(d, "the configuration of %q is for %v", d.c.Args[0], verdict.Roles)
		}
	}
	return found
}

// named matches file paths in a configuration.
var named = regexp.MustCompile(`: (/[\w./-]+)`)

func checkFiles(w *fixture) problems {
	all, found := w.daemons()
	for _, d := range all {
		for _, m := range named.FindAllStringSubmatch(d.text, -1) {
			file := m[1]
			v, in, mount := d.mounted(d.c, file)
			switch {
			case mount == nil:
				found.add(d, "%s: nothing is mounted there", file)
			case v != nil && v.Secret != nil:
				if _, ok := w.secrets[v.Secret.SecretName][in]; !ok {
					found.add(d, "%s: the Secret %s has no such key", file, v.Secret.SecretName)
				}
			case v != nil && v.ConfigMap != nil:
				if m := get[*corev1.ConfigMap](w)[v.ConfigMap.Name]; m == nil || m.Data[in] == "" {
					found.add(d, "%s: the ConfigMap %s has no such key", file, v.ConfigMap.Name)
				}
			case strings.Contains(in, "/"):
				found.add(d, "%s: its folder is not there", file)
			case mount.ReadOnly:
				found.add(d, "%s: it can't be written", file)
			}
		}
	}
	return found
}

// checkJournals checks that each director has a journal that fits on its state volume.
func checkJournals(w *fixture) problems {
	all, found := w.daemons()
	for _, d := range all {
		if d.Director == nil {
			continue
		}
		if d.Director.Journal.Path == "" {
			found.add(d, "keeps no journal")
			continue
		}
		size, err := resource.ParseQuantity(strings.TrimSuffix(d.Director.Journal.Size, "B"))
		_, _, mount := d.mounted(d.c, d.Director.Journal.Path)
		set := get[*appsv1.StatefulSet](w)[d.GetName()]
		if err != nil || set == nil {
			found.add(d, "a journal of %q on no volume of its own: %v", d.Director.Journal.Size, err)
			continue
		}
		for _, claim := range set.Spec.VolumeClaimTemplates {
			if room := claim.Spec.Resources.Requests.Storage(); mount != nil && mount.Name == claim.Name && room.Cmp(size) <= 0 {
				found.add(d, "the journal of %s leaves no room for the state", d.Director.Journal.Size)
			}
		}
	}
	return found
}

// helps caches the help text of each rhumb command.
var helps sync.Map

func (w *fixture) help(command []string) string {
	key := strings.Join(command, " ")
	if text, ok := helps.Load(key); ok {
		return text.(string)
	}
	out, _ := exec.Command(w.rhumb, append(slices.Clone(command), "--help")...).Output() // a failure shows up as missing help text
	helps.Store(key, string(out))
	return string(out)
}

func checkFlags(w *fixture) problems {
	all, found := w.daemons()
	for _, d := range all {
		found.command(w, d, d.c.Args)
	}
	for _, x := range w.workloads() { // also those whose configuration is not found
		for i := range x.pod.Spec.Containers {
			if c := &x.pod.Spec.Containers[i]; runsRhumb(c) && !slices.Contains(c.Args, "--config") {
				found.command(w, x, c.Args)
			}
		}
	}
	for line := range strings.Lines(w.readme) {
		words := strings.Fields(line)
		if len(words) > 1 && (words[0] == "rhumb" || words[0] == "bin/rhumb") {
			found.command(w, location("README.md"), words[1:])
		}
	}
	return found
}

// command checks the words after "rhumb": commands, then arguments and flags.
func (p *problems) command(w *fixture, at fmt.Stringer, words []string) {
	var command []string
	more := true
	for _, word := range words {
		name := strings.Join(append([]string{"rhumb"}, command...), " ")
		help := w.help(command)
		flag, _, _ := strings.Cut(word, "=")
		switch {
		case strings.HasPrefix(word, "-"):
			more = false
			if !regexp.MustCompile(`(?m)^\s+(-\w, )?` + regexp.QuoteMeta(flag) + `(\s|$)`).MatchString(help) {
				p.add(at, "%s has no flag %s", name, flag)
			}
		case !more, !strings.Contains(help, "Available Commands:"):
			more = false
		case !regexp.MustCompile(`(?m)^  ` + regexp.QuoteMeta(word) + ` `).MatchString(help):
			p.add(at, "%s has no command %s", name, word)
			return
		default:
			command = append(command, word)
		}
	}
}

func checkPorts(w *fixture) problems {
	all, found := w.daemons()
	for _, d := range all {
		listens := map[string]bool{}
		for _, l := range d.listeners() {
			listens[string(l.protocol)+" "+l.port()] = true
			if _, ok := d.port(l.port(), l.protocol); !ok {
				found.add(d, "%s %s of the configuration is no port of the container", l.protocol, l.port())
			}
			if strings.HasPrefix(l.address, "127.") || strings.HasPrefix(l.address, "[::1]") {
				found.add(d, "listens on %s, which nobody else can reach", l.address)
			}
		}
		for _, p := range d.c.Ports {
			if p.Protocol == "" {
				p.Protocol = corev1.ProtocolTCP
			}
			if !listens[fmt.Sprintf("%s %d", p.Protocol, p.ContainerPort)] {
				found.add(d, "nothing listens on %s %d", p.Protocol, p.ContainerPort)
			}
		}
	}
	return found
}

func probes(c *corev1.Container) (all []*corev1.Probe) {
	for _, p := range []*corev1.Probe{c.StartupProbe, c.ReadinessProbe, c.LivenessProbe} {
		if p != nil {
			all = append(all, p)
		}
	}
	return all
}

// modelReady matches the path of a model readiness probe.
var modelReady = regexp.MustCompile(`^/v2/models/([^/]+)/ready$`)

func checkProbes(w *fixture) problems {
	all, found := w.daemons()
	models := map[string]bool{}
	for _, d := range all {
		if d.Agent != nil {
			for _, m := range d.Agent.Models {
				models[m.Name] = true
			}
		}
		if p := d.c.LivenessProbe; d.Agent != nil && p != nil && p.TerminationGracePeriodSeconds == nil {
			found.add(d, "a frozen agent would get the time for a drain")
		}
		for _, p := range probes(d.c) {
			if p.HTTPGet == nil {
				continue // its port is looked for below
			}
			if d.Director != nil && p.HTTPGet.Path == "/readyz" {
				found.add(d, "a probe of /readyz would take every cut-off director out of its Service")
			}
			port, _ := d.port(p.HTTPGet.Port.String(), corev1.ProtocolTCP)
			served := "HTTP"
			if slices.ContainsFunc(d.listeners(), func(l listener) bool { return l.tls && l.port() == fmt.Sprint(port.ContainerPort) }) {
				served = "HTTPS"
			}
			asked := "HTTP"
			if p.HTTPGet.Scheme != "" {
				asked = string(p.HTTPGet.Scheme)
			}
			if asked != served {
				found.add(d, "a probe asks %s by %s, which is served by %s", p.HTTPGet.Port.String(), asked, served)
			}
		}
	}
	for _, x := range w.workloads() {
		for i := range x.pod.Spec.Containers {
			c := &x.pod.Spec.Containers[i]
			if x.selector != nil && (c.ReadinessProbe == nil || c.LivenessProbe == nil) {
				found.add(x, "%s lacks a probe", c.Name)
			}
			for _, p := range probes(c) {
				found.probe(x, c, p, models)
			}
		}
	}
	return found
}

// probe checks one probe for its port and, of Triton's, for the model.
func (p *problems) probe(x workload, c *corev1.Container, probe *corev1.Probe, models map[string]bool) {
	get := probe.HTTPGet
	switch {
	case probe.TCPSocket != nil:
		ports(p, x, []workload{x}, probe.TCPSocket.Port.String(), corev1.ProtocolTCP)
	case get == nil:
		p.add(x, "a probe of %s is of a kind that this test does not know", c.Name)
	default:
		ports(p, x, []workload{x}, get.Port.String(), corev1.ProtocolTCP)
		if port, _ := x.port(get.Port.String(), corev1.ProtocolTCP); !runsRhumb(c) && port.Name != "http" {
			p.add(x, "a probe uses Triton's port %s, which does not serve /v2", port.Name)
		}
		if m := modelReady.FindStringSubmatch(get.Path); m != nil && len(models) > 0 && !models[m[1]] { // without a list, agents discover them
			p.add(x, "no agent has the model %s that a probe asks for", m[1])
		}
	}
}

// seconds reads a duration of a configuration.
func seconds(text string) int64 {
	d, err := time.ParseDuration(text)
	if err != nil {
		return -1
	}
	return int64(d / time.Second)
}

func checkTimes(w *fixture) problems {
	all, found := w.daemons()
	grace := func(x workload, needs int64) {
		has := int64(30) // Kubernetes's default
		if g := x.pod.Spec.TerminationGracePeriodSeconds; g != nil {
			has = *g
		}
		if has < needs+5 {
			found.add(x, "is killed after %d s, before its %d s are over", has, needs)
		}
	}
	const nginx = "nginx.ingress.kubernetes.io/"
	for _, d := range all {
		if d.Agent == nil {
			continue
		}
		l := d.Agent.Limits
		grace(d.workload, seconds(d.Agent.Linger)+seconds(l.DrainTimeout))
		for _, x := range w.workloads() {
			if x.pod.Spec.Containers[0].Name == "triton" { // its streams need as long as the agent allows them
				grace(x, seconds(l.DrainTimeout))
			}
		}
		for _, in := range get[*networkingv1.Ingress](w) {
			a := in.Annotations
			if got := a[nginx+"proxy-read-timeout"]; got != fmt.Sprint(seconds(l.ReadTimeout)) {
				found.add(d, "the Ingress's proxy-read-timeout is %s, read_timeout %d", got, seconds(l.ReadTimeout))
			}
			if got := a[nginx+"proxy-send-timeout"]; got != fmt.Sprint(seconds(l.WriteTimeout)) {
				found.add(d, "the Ingress's proxy-send-timeout is %s, write_timeout %d", got, seconds(l.WriteTimeout))
			}
			if got := a[nginx+"proxy-body-size"]; got != strings.Replace(l.Body, "MiB", "m", 1) {
				found.add(d, "the Ingress's proxy-body-size is %s, body %s", got, l.Body)
			}
		}
	}
	return found
}

// slicesSource is the manifest's discovery source, and dnsSource an alternative to it.
const slicesSource = "- models:\n        - llama\n        name: triton-llama\n        namespace: inference\n        type: kubernetes\n"

func dnsSource(name string, http, metrics int) string {
	return fmt.Sprintf("- {type: dns, name: %s, http_port: %d, metrics_port: %d, models: [llama]}\n", name, http, metrics)
}

// checkDiscovery checks that each discovery source has a Service suitable for either source type.
func checkDiscovery(w *fixture) problems {
	all, found := w.daemons()
	for _, d := range all {
		if d.Agent == nil {
			continue
		}
		for _, src := range d.Agent.Discovery {
			at := location(d.String() + ": " + src.Name)
			if src.Type == "kubernetes" {
				src.Namespace = cmp.Or(src.Namespace, d.GetNamespace())
				checkSlices(w, at, src.Name, src.Namespace, &found)
				src.Name += "." + src.Namespace + ".svc.cluster.local."
			}
			var s *corev1.Service
			for name, x := range get[*corev1.Service](w) {
				if name+"."+x.Namespace+".svc.cluster.local." == src.Name && x.Spec.ClusterIP == corev1.ClusterIPNone {
					s = x
				}
			}
			if s == nil {
				found.add(d, "no headless Service has the name %s", src.Name)
				continue
			}
			if !s.Spec.PublishNotReadyAddresses {
				found.add(at, "leaves out pods that are not ready")
			}
			if p := s.Spec.IPFamilyPolicy; p == nil || *p != corev1.IPFamilyPolicySingleStack {
				found.add(at, "may have two addresses for a pod")
			}
			to := w.selects(&metav1.LabelSelector{MatchLabels: s.Spec.Selector})
			for name, port := range map[string]int{"http": src.HTTPPort, "grpc": src.GRPCPort, "openai": src.MetricsPort} {
				if port == 0 {
					continue // not looked for
				}
				ports(&found, at, to, fmt.Sprint(port), corev1.ProtocolTCP)
				for _, x := range to {
					if p, ok := x.port(fmt.Sprint(port), corev1.ProtocolTCP); ok && p.Name != name {
						found.add(at, "%d is the port %s of %s, not %s", port, p.Name, x.GetName(), name)
					}
				}
			}
		}
	}
	return found
}

// checkSlices checks that the Service's port names match the pods' ports.
func checkSlices(w *fixture, at location, name, namespace string, found *problems) {
	s := get[*corev1.Service](w)[name]
	if s == nil || s.Namespace != namespace {
		found.add(at, "there is no Service %s in %s", name, namespace)
		return
	}
	to := w.selects(&metav1.LabelSelector{MatchLabels: s.Spec.Selector})
	// Triton's OpenAI frontend serves the metrics on its own port.
	for want, target := range map[string]string{"http": "http", "grpc": "grpc", "openai": "openai", "metrics": "openai"} {
		i := slices.IndexFunc(s.Spec.Ports, func(p corev1.ServicePort) bool { return p.Name == want })
		if i < 0 {
			found.add(at, "the Service %s has no port %s", name, want)
			continue
		}
		for _, x := range to {
			if p, ok := x.port(s.Spec.Ports[i].TargetPort.String(), corev1.ProtocolTCP); ok && p.Name != target {
				found.add(at, "the port %s is %s of %s", want, p.Name, x.GetName())
			}
		}
	}
}

// tritonFlags are flags that Triton's OpenAI frontend has.
var tritonFlags = []string{
	"--backend", "--default-max-tokens", "--enable-kserve-frontends", "--kserve-grpc-port", "--kserve-http-port", "--model-repository", "--openai-port", "--tokenizer",
}

func checkTriton(w *fixture) (found problems) {
	servers := 0
	for _, x := range w.workloads() {
		c := &x.pod.Spec.Containers[0]
		if !strings.Contains(c.Image, "/tritonserver:") {
			continue
		}
		servers++
		for _, arg := range c.Args {
			flag, value, _ := strings.Cut(arg, "=")
			if strings.HasPrefix(flag, "-") && !slices.Contains(tritonFlags, flag) {
				found.add(x, "Triton has no flag %s", flag)
			}
			if flag == "--model-repository" && !slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.MountPath == value }) {
				found.add(x, "%s is no mount", value)
			}
			if port, _ := x.port("openai", corev1.ProtocolTCP); flag == "--openai-port" && value != fmt.Sprint(port.ContainerPort) {
				found.add(x, "the port openai is not %s", value)
			}
		}
		home := slices.IndexFunc(c.Env, func(e corev1.EnvVar) bool { return e.Name == "HOME" })
		if home < 0 || !slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.MountPath == c.Env[home].Value && !m.ReadOnly }) {
			found.add(x, "has no writable home directory")
		}
	}
	if servers == 0 {
		found.add(location("manifests"), "there is no Triton")
	}
	return found
}

// metricName matches metric names in the manifests and the README.
var metricName = regexp.MustCompile(`\b(rhumb|nv)_\w+`)

// checkScaling compares the autoscalers with the metrics of running daemons.
func checkScaling(w *fixture) problems {
	all, found := w.daemons()
	has := func(at fmt.Stringer, name string, labels *metav1.LabelSelector) {
		want := "^" + name + `(\{| )`
		if labels != nil {
			for k, v := range labels.MatchLabels {
				if k == "job" && v == "rhumb-agent" { // Prometheus adds it
					continue
				}
				want += ".*" + regexp.QuoteMeta(fmt.Sprintf("%s=%q", k, v))
			}
		}
		if !regexp.MustCompile("(?m)" + want).MatchString(w.series) {
			found.add(at, "no daemon has the metric %s of %v", name, labels)
		}
	}
	for _, name := range metricName.FindAllString(w.readme, -1) {
		has(location("README.md"), name, nil)
	}
	for _, o := range w.objects {
		h, ok := o.Object.(*autoscalingv2.HorizontalPodAutoscaler)
		if !ok {
			continue
		}
		if down := h.Spec.Behavior.ScaleDown.StabilizationWindowSeconds; down == nil || *down < 300 {
			found.add(o, "takes pods away too soon")
		}
		if h.Spec.MinReplicas == nil || *h.Spec.MinReplicas < 2 || *h.Spec.MinReplicas >= h.Spec.MaxReplicas {
			found.add(o, "has no room between its least and most replicas, or can't lose one")
		}
		for _, m := range h.Spec.Metrics {
			switch m.Type {
			case autoscalingv2.ResourceMetricSourceType:
				for _, x := range w.workloads() {
					for _, c := range x.pod.Spec.Containers {
						if _, ok := c.Resources.Requests[m.Resource.Name]; !ok && x.GetName() == h.Spec.ScaleTargetRef.Name {
							found.add(o, "%s requests no %s to measure its use by", c.Name, m.Resource.Name)
						}
					}
				}
			case autoscalingv2.PodsMetricSourceType:
				has(o, m.Pods.Metric.Name, m.Pods.Metric.Selector)
			case autoscalingv2.ExternalMetricSourceType:
				has(o, m.External.Metric.Name, m.External.Metric.Selector)
				found.demandTarget(o, m.External, all)
			default:
				found.add(o, "%s is a kind of metric that this test does not know", m.Type)
			}
		}
	}
	return found
}

// demandTarget checks that the autoscaler's demand target is for a served model, and at most one full pod.
func (p *problems) demandTarget(at fmt.Stringer, m *autoscalingv2.ExternalMetricSource, all []daemon) {
	for _, d := range all {
		if d.Agent == nil {
			continue
		}
		for _, model := range d.Agent.Models {
			if m.Metric.Selector == nil || m.Metric.Selector.MatchLabels["model"] != model.Name {
				continue
			}
			if m.Target.AverageValue == nil || m.Target.AverageValue.MilliValue() > 1000 {
				p.add(at, "the target for %s is %v, which is more than a full pod", model.Name, m.Target.AverageValue)
			}
			return
		}
	}
	p.add(at, "%s is of no model of an agent", m.Metric.Name)
}
