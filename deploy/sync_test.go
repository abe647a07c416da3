package deploy

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// The tests in this file check what a sync from Git does: it applies a setting or fails, and needs nothing from the cluster.

// document is an object that the chart renders, of any kind.
type document struct {
	Kind     string
	Metadata metav1.ObjectMeta
	text     string
}

func (d document) isHook() bool {
	return d.Metadata.Annotations["helm.sh/hook"] == "pre-install,pre-upgrade"
}

func (d document) hookWeight() int {
	weight, _ := strconv.Atoi(d.Metadata.Annotations["helm.sh/hook-weight"]) // 0 by default
	return weight
}

// documents are all objects of a release, with its hooks, by KIND/NAME.
type documents map[string]document

func renderAll(t *testing.T, args ...string) documents {
	t.Helper()
	out, err := helmTemplate(t, args...)
	if err != nil {
		t.Fatalf("helm template %v: %v: %s", args, err, out)
	}
	all := documents{}
	for _, text := range sourceLine.Split(out, -1)[1:] {
		d := document{text: text}
		if err := yaml.Unmarshal([]byte(text), &d); err != nil {
			t.Fatal(err)
		}
		all[d.Kind+"/"+d.Metadata.Name] = d
	}
	return all
}

// as decodes the object with a given KIND/NAME.
func as[T any](t *testing.T, all documents, id string) *T {
	t.Helper()
	object := new(T)
	if err := yaml.Unmarshal([]byte(all[id].text), object); err != nil || all[id].text == "" {
		t.Fatalf("no %s among %v (error: %v)", id, slices.Sorted(maps.Keys(all)), err)
	}
	return object
}

// inFleet returns helm's arguments for one cluster of the fleet in testdata, followed by the given ones.
func inFleet(region string, more ...string) []string {
	return append([]string{"-f", "testdata/fleet.yaml", "--set", "region=" + region}, more...)
}

// verify runs the Jobs that check a release's files, and returns the output of those that fail.
func (all documents) verify(t *testing.T) (failures string) {
	t.Helper()
	for _, daemon := range []string{"agent", "director"} {
		pod := as[batchv1.Job](t, all, "Job/rhumb-verify-"+daemon).Spec.Template.Spec
		c, dir := pod.Containers[0], t.TempDir()
		for name, text := range as[corev1.ConfigMap](t, all, "ConfigMap/"+pod.Volumes[0].ConfigMap.Name).Data {
			writePrivate(t, filepath.Join(dir, name), []byte(text))
		}
		args := strings.Fields(strings.ReplaceAll(strings.Join(c.Args, " "), c.VolumeMounts[0].MountPath, dir))
		cmd := exec.CommandContext(t.Context(), rhumbtest.Binary(t), args...)
		cmd.Env = environment(&c, "10.244.1.7", "rhumb-verify-"+daemon+"-x2x8z")
		if out, err := cmd.CombinedOutput(); err != nil {
			failures += fmt.Sprintf("%s: %v: %s", daemon, err, out)
		}
	}
	return failures
}

func TestAWrongValueFailsTheSync(t *testing.T) {
	const key = "policy.keys[0].id=a,policy.keys[0].sha256=9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"
	for set, want := range map[string]string{
		"agent.config.agent.limits.Queue-Wait=5s," + key:                                 "",
		"agent.config.agent.limits.queue_wiat=5s":                                        "queue_wiat",
		"agent.config.agent.models[0].name=m,agent.config.agent.models[0].queue_wait=30": "queue_wait",
		"agent.config.balance=round-robin":                                               "balance",
		"agent.extraEnv[0].name=RHUMB_AGENT_BALANCE,agent.extraEnv[0].value=fastest":     "fastest",
		"director.config.zone.tll=5s":                                                    "tll",
		"policy.teams[0].name=lab,policy.teams[0].limits.budget=plenty":                  "budget",
		"policy.zone.names[0].name=chat,policy.zone.names[0].policy=missing":             "missing",
		"agent.config.agent.auth.mode=none," + key:                                       "requires none",
	} {
		if got := renderAll(t, oneCluster(set)...).verify(t); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("--set %s: the Jobs report %q, want %q", set, got, want)
		}
	}
	if got := renderAll(t, newFleet(t).values("us-east")...).verify(t); got != "" {
		t.Errorf("the values of rhumb init fail: %s", got)
	}
}

// The Jobs must check the very files that the daemons get, before anything else happens, and need nothing that a sync creates.
func TestVerificationComesFirst(t *testing.T) {
	const ownSecret = "agent.extraEnv[0].name=OWN,agent.extraEnv[0].valueFrom.secretKeyRef.name=own"
	all := renderAll(t, oneCluster("policy.teams[0].name=lab,networkPolicy.egress=true,"+ownSecret)...)
	applied := map[string]string{}
	for _, name := range []string{"rhumb-agent", "rhumb-ns1", "rhumb-policy"} {
		maps.Copy(applied, as[corev1.ConfigMap](t, all, "ConfigMap/"+name).Data)
	}
	if checked := as[corev1.ConfigMap](t, all, "ConfigMap/rhumb-verify").Data; !maps.Equal(checked, applied) {
		t.Errorf("the Jobs check %v, but the daemons get %v", checked, applied)
	}
	w, files := new(fixture), all["ConfigMap/rhumb-verify"]
	for _, id := range []string{"Job/rhumb-verify-agent", "Job/rhumb-verify-director"} {
		d, job := all[id], as[batchv1.Job](t, all, id)
		if !d.isHook() || !files.isHook() || files.hookWeight() >= d.hookWeight() || d.hookWeight() >= all["Role/rhumb-keygen"].hookWeight() {
			t.Errorf("%s does not run between its ConfigMap and the other hooks", id)
		}
		if pod := job.Spec.Template.Spec; strings.Contains(d.text, "secret") || pod.ServiceAccountName != "" || len(pod.Volumes) != 1 {
			t.Errorf("%s needs more than its ConfigMap:\n%s", id, d.text)
		}
		w.objects = append(w.objects, object{job, "verify.yaml", "Job"})
	}
	for _, p := range checkSafety(w) {
		t.Error(p)
	}
}

// referenceRow matches a setting outside any list in the configuration reference, which is generated from the daemons' types.
var referenceRow = regexp.MustCompile("(?m)^\\|`([a-z0-9_.]+)(?:\\[\\])?`\\|[^|]*\\|[^|]*\\|(live)?\\|")

func TestOnlySettingsThatNeedARestartReplacePods(t *testing.T) {
	checksum := func(paths ...string) string {
		// The chart validates only agent.config, and computes both checksums alike.
		set := "director.config." + strings.Join(paths, "=changed,director.config.") + "=changed"
		return as[appsv1.StatefulSet](t, renderAll(t, inFleet("us-east", "--set", set)...), "StatefulSet/ns1").Spec.Template.Annotations["checksum/config"]
	}
	before := checksum("log.level")
	var live []string
	sections := map[string]string{} // one setting of each section that needs a restart
	for _, m := range referenceRow.FindAllStringSubmatch(read(t, "../docs/reference/config.md"), -1) {
		switch path := m[1]; {
		case strings.HasPrefix(path, "agent.tls."): // a restart switches TLS on
		case m[2] != "":
			live = append(live, path)
		default:
			sections[path[:strings.LastIndexByte(path, '.')+1]] = path
		}
	}
	if len(live) < 50 || checksum(live...) != before {
		t.Errorf("one of these reloadable settings replaces the pods: %v", live)
	}
	for _, path := range sections {
		if checksum(path) == before {
			t.Errorf("%s needs a restart, but replaces no pod", path)
		}
	}
	if checksum("agent.tls.cert_file") == before {
		t.Error("switching TLS on replaces no pod")
	}
}

func TestChartRendersTheSameWithoutACluster(t *testing.T) {
	asksCluster := regexp.MustCompile(`\blookup\b|\.Release\.(IsUpgrade|IsInstall|Revision)|\.Capabilities|\brand[A-Z]|\bgen[A-Z]`)
	err := filepath.WalkDir("chart/templates", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if found := asksCluster.FindString(read(t, path)); found != "" {
				t.Errorf("%s uses %s", path, found)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestPolicyReachesTheDaemonsUnchanged(t *testing.T) {
	const text = "# YAML 1.1 would read these as false and 8.\nkeys: [{id: no}, {id: 010}]\n"
	file := filepath.Join(t.TempDir(), "access.yaml")
	writePrivate(t, file, []byte(text))
	for flag, want := range map[string]string{
		"--set-file=policy=" + file: text,
		`--set-json=policy={"teams":[{"name":"lab","limits":{"tokens_per_day":5000000000,"budget":0.5}}]}`: "teams:\n- limits:\n    budget: 0.5\n    tokens_per_day: 5000000000\n  name: lab\n",
	} {
		if got := as[corev1.ConfigMap](t, renderAll(t, inFleet("us-east", flag)...), "ConfigMap/rhumb-policy").Data["policy.yaml"]; got != want {
			t.Errorf("%s: got %q, want %q", flag, got, want)
		}
	}
}

// everything returns the arguments of releases that have an object of each template between them.
func everything(more string) [][]string {
	const monitored = "monitoring.podMonitor.enabled=true,monitoring.prometheusRule.enabled=true,secrets.metrics.data.token=t,"
	const targets = `autoscaling.targets=[{"deployment":"d","model":"m","namespace":"inference","minReplicas":1,"maxReplicas":2}]`
	return [][]string{
		append(oneCluster(more+",autoscaling.kind=keda,expose.hosts={llm.example.com},trustedCAs=x"), "--set-json", targets, "-f", "chart/examples/gateway-api.yaml"),
		inFleet("us-east", "--set", monitored+"triton.enabled=true,check.enabled=true,expose.nodePort.enabled=true,"+more, "-f", "chart/examples/cert-manager.yaml"),
		inFleet("us-east", "--set", "autoscaling.kind=hpa,"+more, "--set-json", targets, "-f", "chart/examples/ingress.yaml"),
	}
}

// pods returns the pod template of every workload and Job, by its KIND/NAME.
func (all documents) pods(t *testing.T) map[string]corev1.PodTemplateSpec {
	t.Helper()
	pods := map[string]corev1.PodTemplateSpec{}
	for id, d := range all {
		switch d.Kind {
		case "Deployment", "StatefulSet", "Job":
			pods[id] = as[batchv1.Job](t, all, id).Spec.Template
		case "CronJob":
			pods[id] = as[batchv1.CronJob](t, all, id).Spec.JobTemplate.Spec.Template
		}
	}
	return pods
}

func TestChartLabelsEverythingButNoSelector(t *testing.T) {
	for _, args := range everything("networkPolicy.egress=true,commonLabels.owner=ml") {
		all := renderAll(t, args...)
		for id, d := range all {
			if l := d.Metadata.Labels; l["owner"] != "ml" || l["app.kubernetes.io/part-of"] != "rhumb" || l["app.kubernetes.io/name"] == "" {
				t.Errorf("%s has the labels %v", id, l)
			}
			if d.Kind == "Deployment" || d.Kind == "StatefulSet" {
				set := as[appsv1.StatefulSet](t, all, id).Spec
				if fixed := fmt.Sprint(set.Selector, set.VolumeClaimTemplates); strings.Contains(fixed, "owner") || strings.Contains(fixed, "part-of") {
					t.Errorf("an upgrade cannot change these fields of %s: %s", id, fixed)
				}
			}
		}
		for id, pod := range all.pods(t) {
			if pod.Labels["owner"] != "ml" {
				t.Errorf("the pods of %s have the labels %v", id, pod.Labels)
			}
		}
	}
}

// Helm reads no file outside the chart, so the chart has a copy of the alerts.
func TestChartHasTheAlerts(t *testing.T) {
	const header = "# Copied from deploy/alerts by make manifests. Do not edit.\n"
	sources, _ := filepath.Glob("alerts/*.yaml") // the patterns are valid
	rules := 0
	for _, source := range sources {
		want, copied := header+read(t, source), filepath.Join("chart", source)
		if *update {
			if err := os.WriteFile(copied, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if read(t, copied) != want {
			t.Errorf("%s is stale; run make manifests", copied)
		}
		rules += strings.Count(want, " alert: ")
	}
	if copies, _ := filepath.Glob("chart/alerts/*"); len(copies) != len(sources) {
		t.Errorf("one of %v has no source; delete it", copies)
	}
	rule := renderAll(t, oneCluster("monitoring.prometheusRule.enabled=true,monitoring.prometheusRule.labels.release=own")...)["PrometheusRule/rhumb"]
	if got := strings.Count(rule.text, " alert: "); got != rules || !strings.Contains(rule.text, "{{ $labels.region }}") || rule.Metadata.Labels["release"] != "own" {
		t.Errorf("the PrometheusRule has %d of %d alerts, and the labels %v", got, rules, rule.Metadata.Labels)
	}
}
