package deploy

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// The tests in this file check that what deploy ships is safe for a user who has changed nothing.

func TestManifestsRequireKeys(t *testing.T) {
	if text := load(t).files["agent.yaml"]; !strings.Contains(text, "mode: keys") {
		t.Errorf("the agents serve everyone:\n%s", text)
	}
}

// TestChartNeverGuessesTheAuthMode covers the values with which earlier charts served everyone without being told to.
func TestChartNeverGuessesTheAuthMode(t *testing.T) {
	f := newFleet(t)
	for _, set := range []string{"auth=null", "auth.mode=null", "auth.mode=", "auth.mode=false"} {
		set = "agent.config.agent." + set
		for _, values := range [][]string{oneCluster(set), f.values("us-east", "--set", set)} {
			if out, err := helmTemplate(t, values...); err == nil || !strings.Contains(out, "--set agent.config.agent.auth.mode=none") {
				t.Errorf("%v: error %v, want one with the line to add: %.300s", values, err, out)
			}
		}
	}
}

func TestChartRequiresTheImage(t *testing.T) {
	for _, values := range [][]string{
		{"--set", "service=triton"},
		oneCluster("image.repository=null"),
		oneCluster("image.repository=ghcr.io/rhumb-lb/rhumb"), // what --reuse-values keeps of earlier charts
	} {
		if out, err := helmTemplate(t, values...); err == nil || !strings.Contains(out, "--set image.repository=") {
			t.Errorf("%v: error %v, want one with the line to add: %.300s", values, err, out)
		}
	}
}

func TestManifestsNameNoImageThatAStrangerCanPublish(t *testing.T) {
	files := load(t).files
	files["connect-sidecar.yaml"] = read(t, "connect-sidecar.yaml")
	for name, text := range files {
		for line := range strings.Lines(text) {
			image, isImage := strings.CutPrefix(strings.TrimSpace(line), "image: ")
			if isImage && !strings.HasPrefix(image, "registry.example.com/") && !strings.Contains(image, "nvcr.io/nvidia/tritonserver:") {
				t.Errorf("%s pulls %s", name, image)
			}
		}
	}
}

// prometheusToken returns the token that a release's PodMonitors send. Both daemons must take it as their read token.
func prometheusToken(t *testing.T, r release) string {
	t.Helper()
	all, found := r.daemons()
	if len(all) != 2 || len(found) > 0 {
		t.Fatalf("got %d daemons and the problems %v", len(all), found)
	}
	var token []byte
	for _, d := range all {
		var monitor struct {
			Spec struct {
				PodMetricsEndpoints [1]struct {
					Authorization struct{ Credentials struct{ Name, Key string } }
				}
			}
		}
		if err := yaml.Unmarshal([]byte(r.custom["PodMonitor/rhumb-"+d.c.Args[0]]), &monitor); err != nil {
			t.Fatal(err)
		}
		sent := monitor.Spec.PodMetricsEndpoints[0].Authorization.Credentials
		const file = "/etc/rhumb/metrics/token"
		volume, key, _ := d.mounted(d.c, file)
		if !slices.Contains(d.env, "RHUMB_ADMIN_READ_TOKEN_FILE="+file) || volume == nil || volume.Secret.SecretName != sent.Name || key != sent.Key {
			t.Fatalf("Prometheus sends %+v, which is not the read token of %s", sent, d.GetName())
		}
		var err error
		if token, err = base64.StdEncoding.DecodeString(r.secrets[sent.Name][sent.Key]); err != nil {
			t.Fatal(err)
		}
	}
	return string(token)
}

func TestPrometheusGetsOnlyTheReadToken(t *testing.T) {
	const monitored = "monitoring.podMonitor.enabled=true,generateSecret=false,"
	f := newFleet(t)
	ofFleet := func(set string) string { return prometheusToken(t, f.render(t, "us-east", "--set", monitored+set)) }
	ofCluster := func(set string) string {
		return prometheusToken(t, renderRelease(t, f.rhumb, oneCluster(monitored+set)...))
	}

	derived := ofFleet("secrets.admin.data.token=first")
	if derived == "" || strings.Contains(derived, "first") || derived == ofFleet("secrets.admin.data.token=second") {
		t.Errorf("the read token %q must change with the admin token, and not reveal it", derived)
	}
	if got := ofFleet("secrets.admin.data.token=first,secrets.metrics=null"); got != derived {
		t.Errorf("with the values of an earlier chart, the read token is %q, want %q", got, derived)
	}
	if got := ofCluster(`secrets.cluster.data.admin\.token=first`); got != derived {
		t.Errorf("for one cluster, the read token is %q, want %q", got, derived)
	}
	if got := ofCluster("secrets.metrics.data.token=given"); got != "given" {
		t.Errorf("the read token is %q, want the given one", got)
	}
	if got := ofFleet("secrets.metrics.name=own"); got != "" {
		t.Errorf("the chart writes %q to the user's own Secret", got)
	}
	for _, values := range [][]string{
		oneCluster(monitored + "secrets.metrics=null"),
		oneCluster(monitored + "secrets.metrics.data.token="),
		f.values("us-east", "--set", monitored+"secrets.admin.data=null"),
		f.values("us-east", "--set", monitored+"director.config.admin.read_token_file=/own/token"),
	} {
		if out, err := helmTemplate(t, values...); err == nil || !strings.Contains(out, "--set secrets.metrics.data.token=") {
			t.Errorf("%v: error %v, want one with the line to add: %.300s", values, err, out)
		}
	}
}

func TestChartTurnsOffOnlyItsOwnUsageFile(t *testing.T) {
	f := newFleet(t)
	const variable = "RHUMB_AGENT_USAGE_FILE"
	for set, want := range map[string][]string{
		"agent.usage.enabled=false": {variable + "=off"},
		"agent.usage.enabled=false,agent.config.agent.usage.file=/own/usage.jsonl":                              nil,
		"agent.usage.enabled=false,agent.extraEnv[0].value=/own/usage.jsonl,agent.extraEnv[0].name=" + variable: {variable + "=/own/usage.jsonl"},
	} {
		all, _ := f.render(t, "ap-northeast", "--set", set).daemons() // TestChart reports problems
		got := slices.DeleteFunc(all[0].env, func(v string) bool { return !strings.HasPrefix(v, variable) })
		if !slices.Equal(got, want) {
			t.Errorf("--set %s: got %v, want %v", set, got, want)
		}
	}
}
