package deploy

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

// oneCluster returns helm's arguments for a release without a zone.
func oneCluster(set string) []string {
	return []string{"--set", "image.repository=registry.example.com/rhumb,service=triton", "--set", set}
}

// TestOneClusterStartsWithItsSecret gives each daemon the files that its volumes select, and checks its configuration.
func TestOneClusterStartsWithItsSecret(t *testing.T) {
	f := newFleet(t)
	secret := filepath.Join(t.TempDir(), "secret")
	keygen := exec.CommandContext(t.Context(), f.rhumb, "keygen", "cluster", "--out", secret, "--endpoint", "http://rhumb-agent.inference.svc.cluster.local:8000")
	if out, err := keygen.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	r := renderRelease(t, f.rhumb, oneCluster("generateSecret=false,service=triton-llama,triton.enabled=true")...)
	daemons, found := r.daemons()
	for _, check := range []func(*fixture) problems{checkServices, checkSelectors, checkSafety, checkAccess, checkPorts, checkProbes} {
		found = append(found, check(r.fixture)...)
	}
	if len(daemons) != 2 || len(found) > 0 || len(r.custom) > 0 {
		t.Fatalf("got %d daemons, the problems %v and the other objects %v", len(daemons), found, r.custom)
	}
	for _, d := range daemons {
		root := t.TempDir()
		mountItems(t, os.DirFS(secret), d.pod.Spec.Volumes, root)
		writePrivate(t, filepath.Join(root, "policy", "policy.yaml"), []byte(get[*corev1.ConfigMap](r.fixture)["rhumb-policy"].Data["policy.yaml"]))
		// The director's own name resolves only in a cluster.
		local := strings.NewReplacer("/etc/rhumb", root, "/var/lib/rhumb", root, "rhumb-ns1.inference.svc.cluster.local", "192.0.2.1")
		file := filepath.Join(root, "daemon.yaml")
		writePrivate(t, file, []byte(local.Replace(d.text)))
		check := exec.CommandContext(t.Context(), f.rhumb, "check", "config", file)
		check.Env = strings.Split(local.Replace(strings.Join(d.env, "\n")), "\n")
		if out, err := check.CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", d.GetName(), err, out)
		}
		if _, err := os.Stat(filepath.Join(root, "fleet", "operator.key")); err == nil && d.Agent != nil {
			t.Error("the agents hold the operator's key")
		}
	}
	for name, s := range get[*corev1.Service](r.fixture) {
		if s.Spec.Type != "" && s.Spec.Type != corev1.ServiceTypeClusterIP {
			t.Errorf("the Service %s is exposed as %s", name, s.Spec.Type)
		}
	}
}

// mountItems copies the items of each Secret volume to the directory of its name under root.
func mountItems(t *testing.T, secret fs.FS, volumes []corev1.Volume, root string) {
	t.Helper()
	for _, v := range volumes {
		if v.Secret == nil {
			continue
		}
		for _, item := range v.Secret.Items {
			data, err := fs.ReadFile(secret, item.Key)
			if err != nil || item.Key == "fleet.key" {
				t.Fatalf("the volume %s must not have %s (error: %v)", v.Name, item.Key, err)
			}
			writePrivate(t, filepath.Join(root, v.Name, item.Path), data)
		}
	}
}

func writePrivate(t *testing.T, file string, data []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOneClusterOptions(t *testing.T) {
	const (
		proxied = "agent.config.trusted_proxies={10.0.0.0/8},expose.hosts={llm.example.com},"
		ingress = proxied + "expose.ingress.enabled=true"
		gateway = proxied + "expose.gatewayAPI.enabled=true,expose.gatewayAPI.className=eg"
		keyless = "agent.config.agent.auth.mode=none,"
		targets = `autoscaling.targets=[{"deployment":"d","model":"m","minReplicas":1,"maxReplicas":2}]`
	)
	for _, c := range []struct {
		set     string
		refused bool
		want    string
	}{
		{ingress, false, `hosts: ["llm.example.com"]`},
		{gateway, false, `hostnames: ["llm.example.com"]`},
		{keyless, false, "mode: none"},
		{keyless + ingress, false, "kind: Ingress"},
		{keyless + ingress + ",expose.withoutKeys=true", false, "kind: Ingress"},
		{"expose.ingress.enabled=true", true, "expose.hosts"},
		{"expose.loadBalancer.enabled=true", true, "needs a zone"},
		{"agent.config.agent.region=eu", true, "needs a zone"},
		{"service=triton-inference", true, "expose.clusterIP.name"},
		{"autoscaling.kind=hpa", false, "kind: HorizontalPodAutoscaler"},
		{"autoscaling.kind=hpa,service=models/triton", true, "its own namespace"},
		{"autoscaling.kind=keda,service=models/triton", false, "name: d\n  namespace: models"},
	} {
		out, err := helmTemplate(t, append(oneCluster(c.set), "--set-json", targets)...)
		if (err != nil) != c.refused || !strings.Contains(out, c.want) {
			t.Errorf("--set %s: error %v, want %q in: %.300s", c.set, err, c.want, out)
		}
	}
}

// TestChartSuitsGitOps checks that renderings are equal, and that every Secret can be one of the user's own.
func TestChartSuitsGitOps(t *testing.T) {
	f := newFleet(t)
	own := []string{"--set", "monitoring.podMonitor.enabled=true"}
	for _, role := range strings.Fields("cluster region director gossip admin keys tls redirect acme check metrics") {
		own = append(own, "--set", "secrets."+role+".name=own-"+role)
	}
	for _, values := range [][]string{
		oneCluster("generateSecret=true"),
		{"-f", filepath.Join(f.dir, "us-east", "values.yaml"), "-f", "chart/examples/cert-manager.yaml", "--set", "check.enabled=true"},
	} {
		first, err := helmTemplate(t, slices.Concat(values, own)...)
		if second, _ := helmTemplate(t, slices.Concat(values, own)...); err != nil || first != second {
			t.Errorf("%v: two renderings differ (error: %v)", values, err)
		}
		if strings.Contains(first, "kind: Secret") || strings.Count(first, "secretName: ") != strings.Count(first, "secretName: own-") {
			t.Errorf("%v: a Secret is not the user's own:\n%s", values, first)
		}
	}
}

func TestChartNamesTheModelsThatScaleToZero(t *testing.T) {
	expected := regexp.MustCompile(`expected_models:\s+- llama`)
	for set, want := range map[string]bool{
		"autoscaling.targets[0].minReplicas=0":    true,
		"autoscaling.targets[0].minReplicas=1":    false,
		"agent.config.agent.models[0].name=other": true,
	} {
		out, err := helmTemplate(t, append(oneCluster(set), "-f", "chart/examples/keda.yaml", "--set", "secrets.metrics.name=own")...)
		if err != nil || expected.MatchString(out) != want {
			t.Errorf("--set %s: error %v in:\n%s", set, err, out)
		}
	}
}

func TestChartUpgradesWithTheValuesThatInstalledIt(t *testing.T) {
	for _, values := range [][]string{oneCluster("agent.config.agent.models[0].name=llama"), newFleet(t).values("us-east")} {
		if out, err := helmTemplate(t, append(values, "--is-upgrade")...); err != nil {
			t.Errorf("%v: %s", values, out)
		}
	}
}

func TestChartCanLeaveTheUserToThePlatform(t *testing.T) {
	const set = "platformAssignsUser=true"
	fixedID := regexp.MustCompile(`runAsUser|runAsGroup|fsGroup`)
	for _, values := range [][]string{oneCluster(set), newFleet(t).values("us-east", "--set", set+",triton.enabled=true,check.enabled=true")} {
		out, err := helmTemplate(t, values...)
		if err != nil || fixedID.MatchString(out) || !strings.Contains(out, "runAsNonRoot: true") {
			t.Errorf("%v: error %v in:\n%s", values, err, out)
		}
	}
}

// An upgrade must neither replace the load balancer of a fleet's director, nor add port 53 to an existing Service.
func TestOnlyAGrownClusterHasASeparatePublicService(t *testing.T) {
	f := newFleet(t)
	isSeparate := func() bool { return renderAll(t, f.values("us-east")...)["Service/rhumb-ns1-public"].text != "" }
	if isSeparate() {
		t.Error("the director of a new fleet has a separate Service")
	}
	f.dir = t.TempDir()
	secret, keys := filepath.Join(t.TempDir(), "secret"), filepath.Join(f.dir, "keys")
	if out, err := exec.CommandContext(t.Context(), f.rhumb, "keygen", "cluster", "--out", secret, "--endpoint", "http://rhumb-agent:8000").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Rename(secret, keys); err != nil {
		t.Fatal(err)
	}
	f.init(t, strings.Fields("--zone inference.example.com --image registry.example.com/rhumb:1 --model llama "+
		"--region us-east,location=aws/us-east-1,address=192.0.2.10 --director ns1,address=192.0.2.1,region=us-east")...)
	if !isSeparate() {
		t.Error("a grown cluster has no separate Service")
	}
	retired := filepath.Join(keys, "retired", "local-20270101T000000Z")
	if err := errors.Join(os.MkdirAll(retired, 0o700), os.Rename(filepath.Join(keys, "local.pem"), filepath.Join(retired, "local.pem"))); err != nil {
		t.Fatal(err)
	}
	if f.init(t); !isSeparate() {
		t.Error("retiring the first region replaces the Service")
	}
}
