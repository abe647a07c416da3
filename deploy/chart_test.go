package deploy

import (
	"bytes"
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

var (
	helmPath = flag.String("helm", "", "`path` of helm, which the chart's tests need")
	tofuPath = flag.String("tofu", "", "`path` of tofu, which the test of the generated Terraform needs")
	update   = flag.Bool("update", false, "rewrite the plain manifests from the chart")
)

// helmTemplate renders the chart. On failure, it returns helm's error output.
func helmTemplate(t *testing.T, args ...string) (string, error) {
	t.Helper()
	if *helmPath == "" {
		t.Skip("needs helm; run make suite NAME=chart")
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), *helmPath, append([]string{"template", "rhumb", "chart", "--namespace", "inference"}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return stderr.String(), err
	}
	return string(out), nil
}

// sourceLine matches the line in which helm names a document's template.
var sourceLine = regexp.MustCompile(`(?m)^---\n# Source: rhumb/templates/(.*)\n`)

// renderChart renders the chart without its hooks, and returns the documents of each template.
func renderChart(t *testing.T, args ...string) map[string][]string {
	t.Helper()
	out, err := helmTemplate(t, append([]string{"--no-hooks"}, args...)...)
	if err != nil {
		t.Fatalf("helm template %v: %v: %s", args, err, out)
	}
	documents := map[string][]string{}
	texts := sourceLine.Split(out, -1)[1:]
	for i, m := range sourceLine.FindAllStringSubmatch(out, -1) {
		documents[m[1]] = append(documents[m[1]], strings.TrimSpace(texts[i]))
	}
	return documents
}

const generatedHeader = "# Rendered from deploy/chart by make manifests. See README.md before applying it.\n\n"

func manifest(documents []string) string {
	return generatedHeader + strings.Join(documents, "\n---\n") + "\n"
}

func TestManifestsAreCurrent(t *testing.T) {
	want := renderChart(t, "-f", "testdata/manifests.yaml")
	// The chart allows either the Ingress or this Service, but the manifests offer both.
	const alternative = "service-loadbalancer.yaml"
	want[alternative] = renderChart(t, "-f", "testdata/manifests.yaml", "--set", "expose.ingress.enabled=false,expose.loadBalancer.enabled=true")[alternative]
	if *update {
		for name, documents := range want {
			if err := os.WriteFile(filepath.Join("manifests", name), []byte(manifest(documents)), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	got := load(t).files
	for name := range got {
		if want[name] == nil {
			t.Errorf("manifests/%s has no template; delete it", name)
		}
	}
	for name, documents := range want {
		if got[name] != manifest(documents) {
			t.Errorf("manifests/%s differs from the chart; run make manifests", name)
		}
	}
}

// fleet is a directory written by rhumb init.
type fleet struct{ rhumb, dir string }

// newFleet runs the rhumb init command of init.md, and adds a director that is in no region.
func newFleet(t *testing.T) fleet {
	t.Helper()
	if *helmPath == "" {
		t.Skip("needs helm; run make suite NAME=chart")
	}
	f := fleet{rhumbtest.Binary(t), t.TempDir()}
	_, guide, _ := strings.Cut(read(t, "init.md"), "## Three regions")
	command := regexp.MustCompile(`(?m)^rhumb init((?:.*\\\n)*.*)`).FindStringSubmatch(guide)[1]
	f.init(t, append(strings.Fields(strings.ReplaceAll(command, `\`, "")), "--director", "ns3,address=2001:db8::1")...)
	return f
}

func (f fleet) init(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), f.rhumb, append([]string{"init", "--dir", f.dir}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("rhumb init %v: %v: %s", args, err, out)
	}
}

// values returns helm's arguments for one release, followed by the given ones.
func (f fleet) values(release string, more ...string) []string {
	return append([]string{"-f", filepath.Join(f.dir, release, "values.yaml"), "-f", filepath.Join(f.dir, release, "secrets.yaml")}, more...)
}

// release is a rendered chart.
type release struct {
	*fixture
	custom map[string]string // the text of the custom resources, by KIND/NAME
}

// render renders one release for the checks of the manifests.
func (f fleet) render(t *testing.T, name string, args ...string) release {
	t.Helper()
	return renderRelease(t, f.rhumb, f.values(name, args...)...)
}

func renderRelease(t *testing.T, rhumb string, args ...string) release {
	t.Helper()
	// checkJobs looks in the README for the names of the admin certificate, which rhumb init covers with a wildcard.
	r := release{&fixture{rhumb: rhumb, readme: "DNS:rhumb-ns1-admin.inference.svc,", files: map[string]string{}, secrets: map[string]map[string]string{}}, map[string]string{}}
	for file, documents := range renderChart(t, args...) {
		documents = slices.DeleteFunc(documents, func(text string) bool { return r.setAside(t, text) })
		if len(documents) > 0 {
			r.files[file] = manifest(documents)
		}
	}
	var found problems
	if r.objects, found = decode(r.files); len(found) > 0 {
		t.Fatal(found)
	}
	return r
}

// setAside records a document if it is a Secret or a custom resource, and reports whether it was one.
func (r release) setAside(t *testing.T, text string) bool {
	t.Helper()
	var d struct {
		metav1.TypeMeta
		Metadata metav1.ObjectMeta
		Data     map[string]string
		Spec     struct{ SecretName string }
	}
	if err := yaml.Unmarshal([]byte(text), &d); err != nil {
		t.Fatal(err)
	}
	switch {
	case kinds[d.APIVersion+"/"+d.Kind] != nil:
		return false
	case d.Kind == "Secret":
		r.secrets[d.Metadata.Name] = d.Data
	case d.Kind == "Certificate": // cert-manager will create its Secret
		r.secrets[d.Spec.SecretName] = map[string]string{"tls.crt": "", "tls.key": ""}
		fallthrough
	default:
		r.custom[d.Kind+"/"+d.Metadata.Name] = text
	}
	return true
}

// TestChart applies the checks of the plain manifests to the releases of a generated fleet, and to every example.
func TestChart(t *testing.T) {
	f := newFleet(t)
	type variant struct {
		release string
		args    []string
		custom  []string // the custom resources that it must contain
	}
	monitors := []string{"PodMonitor/rhumb-agent", "PodMonitor/rhumb-director", "PodMonitor/triton"}
	variants := map[string]variant{
		"agents and director": {release: "us-east"},
		"agents only":         {release: "ap-northeast"},
		"director only":       {release: "ns3", args: []string{"--set", "triton.enabled=false,director.service.type=ClusterIP"}},
		"check and node port": {release: "us-east", args: []string{"--set", "check.enabled=true,secrets.check.data.key=k,expose.nodePort.enabled=true"}},
		"no API keys":         {release: "us-east", args: []string{"--set", "agent.config.agent.auth.mode=none"}},
		"unquoted off":        {release: "us-east", args: []string{"--set", "agent.config.agent.probe.canary=false,agent.config.agent.models[0].resume=false"}},
		"cert-manager.yaml":   {custom: []string{"Certificate/rhumb", "Issuer/rhumb"}},
		"gateway-api.yaml":    {custom: []string{"Gateway/rhumb", "HTTPRoute/rhumb"}},
		"hpa.yaml":            {custom: monitors},
		"keda.yaml":           {custom: append(monitors, "ScaledObject/triton-llama")},
	}
	examples, _ := filepath.Glob("chart/examples/*.yaml") // the pattern is valid
	for _, file := range examples {
		name := filepath.Base(file)
		variants[name] = variant{"us-east", []string{"-f", file}, variants[name].custom}
	}
	for name, v := range variants {
		t.Run(name, func(t *testing.T) {
			r := f.render(t, v.release, append([]string{"--set", "triton.enabled=true"}, v.args...)...)
			for _, check := range []func(*fixture) problems{
				checkServices, checkSelectors, checkBackends, checkVolumes, checkSafety, checkAccess, checkConfigs,
				checkFiles, checkJournals, checkFlags, checkPorts, checkProbes, checkTimes, checkDiscovery, checkJobs,
			} {
				for _, p := range check(r.fixture) {
					t.Error(p)
				}
			}
			if got := slices.Sorted(maps.Keys(r.custom)); !slices.Equal(got, v.custom) {
				t.Errorf("custom resources = %v, want %v", got, v.custom)
			}
		})
	}
}

// TestChartFailover checks that autoscalers follow the failover metric only if it has a target.
func TestChartFailover(t *testing.T) {
	f := newFleet(t)
	for template, c := range map[string]struct{ kind, want string }{
		"hpa.yaml":          {"hpa", `name: rhumb_scale_failover_pods\s+selector:\s+matchLabels: {model: llama}\s+target: .*averageValue: 650m`},
		"scaledobject.yaml": {"keda", `max\(rhumb_scale_failover_pods{.*model=.?"llama.*\s+threshold: "0.65"\s+#.*\s+ignoreNullValues: "false"`},
	} {
		render := func(target string) string {
			return renderChart(t, f.values("us-east", "--set", "autoscaling.kind="+c.kind+",autoscaling.failover="+target)...)[template][0]
		}
		if got := render("0.65"); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s does not follow the failover metric:\n%s", template, got)
		}
		if got := render("0"); strings.Contains(got, "failover") {
			t.Errorf("%s follows the failover metric without a target:\n%s", template, got)
		}
	}
}

func TestChartIgnoresLowDemandOnRequest(t *testing.T) {
	f := newFleet(t)
	for template, kind := range map[string]string{"hpa.yaml": "hpa", "scaledobject.yaml": "keda"} {
		for value, want := range map[string]bool{"true": true, "false": false} {
			got := renderChart(t, f.values("us-east", "--set", "autoscaling.kind="+kind+",autoscaling.ignoreLow="+value)...)[template][0]
			if strings.Contains(got, "_low") != want {
				t.Errorf("%s with ignoreLow=%s:\n%s", template, value, got)
			}
		}
	}
}

// TestChartRestarts checks which changes replace the pods.
func TestChartRestarts(t *testing.T) {
	f := newFleet(t)
	pods := func(args ...string) (agent, director string) {
		r := f.render(t, "us-east", args...)
		text := func(pod corev1.PodTemplateSpec) string { return pod.String() }
		return text(get[*appsv1.Deployment](r.fixture)["rhumb-agent"].Spec.Template), text(get[*appsv1.StatefulSet](r.fixture)["ns1"].Spec.Template)
	}
	agent, director := pods()
	for _, tt := range []struct {
		set                             string
		agentRestarts, directorRestarts bool
	}{
		{`secrets.gossip.data.gossip\.key=new,secrets.region.data.us-east\.pem=new,secrets.director.data.ns1\.pem=new`, false, false},
		{`secrets.tls.data.tls\.crt=new,secrets.keys.data.keys\.yaml=new,secrets.admin.data.token=new`, false, false},
		{"agent.config.agent.models[0].slots=4,director.config.zone.serial=9", false, false},
		{"agent.config.agent.balance=round-robin,policy.teams[0].name=lab", false, false},
		{"agent.config.agent.limits.Queue-Wait=5s,agent.config.agent.routes[0].name=chat", false, false},
		{"agent.config.agent.probe.interval=2s", true, false},
		{"director.config.gossip.label=other", false, true},
		{"trustedCAs=other", true, true},
	} {
		if a, d := pods("--set", tt.set); (a != agent) != tt.agentRestarts || (d != director) != tt.directorRestarts {
			t.Errorf("with %s, agents restart: %v, director restarts: %v", tt.set, a != agent, d != director)
		}
	}
}

func TestDirectorKeepsTheVolumeOfEarlierReleases(t *testing.T) {
	own := `director.podSpec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey=rack`
	mount := `director.extraVolumeMounts=[{"name": "state-rhumb", "mountPath": "/own"}]`
	set := get[*appsv1.StatefulSet](newFleet(t).render(t, "us-east", "--set", own, "--set-json", mount).fixture)["ns1"]
	if mounts := set.Spec.Template.Spec.Containers[0].VolumeMounts; mounts[len(mounts)-1].Name != "state-rhumb" || mounts[len(mounts)-1].MountPath != "/own" {
		t.Errorf("the user's mount of the volume is not among %v", mounts)
	}
	if claim := set.Spec.VolumeClaimTemplates[0].Name + "-" + set.Name + "-0"; claim != "state-rhumb-ns1-0" {
		t.Errorf("the director uses the claim %s", claim)
	}
	terms := set.Spec.Template.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	if len(terms) != 2 || !maps.Equal(terms[1].LabelSelector.MatchLabels, set.Spec.Selector.MatchLabels) {
		t.Errorf("got %v, want the user's term and one against the director's former pod", terms)
	}
}

func TestChartWatchesOtherNamespaces(t *testing.T) {
	documents := renderChart(t, newFleet(t).values("us-east", "--set", "agent.config.agent.discovery[0].namespace=models")...)
	i := slices.IndexFunc(documents["agent.yaml"], func(text string) bool { return strings.Contains(text, "kind: RoleBinding") })
	var b rbacv1.RoleBinding
	if err := yaml.UnmarshalStrict([]byte(documents["agent.yaml"][i]), &b); err != nil || b.Namespace != "models" || b.Subjects[0].Namespace != "inference" {
		t.Errorf("got %+v, %v; want a binding in models for the agents in inference", b, err)
	}
}

func TestInitPassesPortAndNamespace(t *testing.T) {
	f := newFleet(t)
	f.init(t, "--model", "llama,service=vllm,namespace=models,port=8080", "--model", "qwen,service=vllm,port=api")
	text := strings.Join(strings.Fields(strings.Join(renderChart(t, f.values("us-east")...)["agent.yaml"], "")), " ")
	for _, want := range []string{"http_port: 8080 models: - llama name: vllm namespace: models", "- qwen name: vllm port_names: http: api"} {
		if !strings.Contains(text, want) {
			t.Errorf("the agents lack %q: %s", want, text)
		}
	}
}

func TestChartAllowsInferencePools(t *testing.T) {
	source := `agent.config.agent.discovery=[{"type":"kubernetes","inference_pool":"llama"}]`
	text := strings.Join(renderChart(t, newFleet(t).values("us-east", "--set-json", source)...)["agent.yaml"], "")
	if !strings.Contains(text, "resources: [inferencepools]") || !strings.Contains(text, "resources: [pods]") {
		t.Errorf("the agents may not read the pool and its pods:\n%s", text)
	}
}

func TestChartRejects(t *testing.T) {
	f := newFleet(t)
	if out, err := helmTemplate(t); err == nil || !strings.Contains(out, "rhumb init") {
		t.Errorf("without values: %v: %s", err, out)
	}
	for set, want := range map[string]string{
		"agent.replica=3":                                               "replica",
		"autoscaling.kind=vpa":                                          "/autoscaling/kind",
		"autoscaling.demand=1.5":                                        "/autoscaling/demand",
		"agent.podSpec.containers=x":                                    "containers",
		"expose.ingress.enabled=true":                                   "set expose.loadBalancer.enabled to false",
		"certManager.enabled=true":                                      "exactly one of certManager.issuerRef",
		"director.config.gossip.advertise=":                             "gossip.advertise is not set",
		"agent.config.agent.linger=10m":                                 "terminationGracePeriodSeconds",
		"check.enabled=true,director.enabled=false":                     "needs a director",
		"expose.ingress.enabled=true,expose.loadBalancer.enabled=false": "trusted_proxies",
		"autoscaling.failover=65":                                       "failover",
		"autoscaling.kind=hpa,autoscaling.targets[0].minReplicas=0":     "cannot scale to zero",
		"autoscaling.kind=hpa,autoscaling.targets[0].model=meta/llama":  "not a valid label value",
	} {
		if out, err := helmTemplate(t, f.values("us-east", "--set", set)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("--set %s: error %v, want one with %q: %.300s", set, err, want, out)
		}
	}
}

// TestTerraform checks the syntax and formatting of the generated Terraform. Validation against the
// providers' schemas would need to download them.
func TestTerraform(t *testing.T) {
	if *tofuPath == "" {
		t.Skip("needs tofu; run make suite NAME=chart")
	}
	if out, err := exec.CommandContext(t.Context(), *tofuPath, "fmt", "-check", "-diff", "-recursive", newFleet(t).dir).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
