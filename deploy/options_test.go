package deploy

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

var composePath = flag.String("compose", "", "`path` of docker-compose, which the test of compose.yaml needs")

func TestChartGivesEachAgentAUsageFile(t *testing.T) {
	r := newFleet(t).render(t, "us-east", "--set", "agent.usage.volume.persistentVolumeClaim.claimName=bills")
	for _, p := range append(checkVolumes(r.fixture), checkConfigs(r.fixture)...) {
		if !strings.Contains(p, "bills") { // the user creates the claim
			t.Error(p)
		}
	}
	pod, _ := json.Marshal(get[*appsv1.Deployment](r.fixture)["rhumb-agent"].Spec.Template.Spec)
	for _, want := range []string{
		`{"name":"RHUMB_AGENT_USAGE_FILE","value":"/var/lib/rhumb/usage-$(RHUMB_AGENT_NAME).jsonl"}`,
		`{"name":"usage","mountPath":"/var/lib/rhumb"}`,
		`{"name":"usage","persistentVolumeClaim":{"claimName":"bills"}}`,
	} {
		if !strings.Contains(string(pod), want) {
			t.Errorf("the pod lacks %s: %s", want, pod)
		}
	}
}

// Let's Encrypt issues five certificates a week for one set of names, and a lost director must not stop all renewals.
func TestClustersOrderDifferentCertificates(t *testing.T) {
	f := newFleet(t)
	for release, nameserver := range map[string]string{"us-east": "192.0.2.1:53", "eu-west": "198.51.100.1:53"} {
		r := f.render(t, release, "-f", "chart/examples/cert-manager.yaml")
		if c := r.custom["Certificate/rhumb"]; !strings.Contains(c, `"`+release+".region.") || strings.Contains(c, "*.region.") {
			t.Errorf("%s orders %s", release, c)
		}
		if issuer := r.custom["Issuer/rhumb"]; !strings.Contains(issuer, nameserver) {
			t.Errorf("%s does not use its own director: %s", release, issuer)
		}
	}
}

func TestIngressBalancesAndPassesGRPC(t *testing.T) {
	all := get[*networkingv1.Ingress](newFleet(t).render(t, "us-east", "-f", "chart/examples/ingress.yaml").fixture)
	const nginx = "nginx.ingress.kubernetes.io/"
	if got := all["triton-ingress"].Annotations[nginx+"upstream-hash-by"]; got != "" {
		t.Errorf("all chats have one URI, so hashing by %s sends them to one agent", got)
	}
	if got := all["triton-ingress-grpc"].Annotations[nginx+"backend-protocol"]; got != "GRPC" {
		t.Errorf("backend protocol %q, want GRPC", got)
	}
}

// TestCompose has Compose validate the file, and rhumb parse its command. It starts no container.
func TestCompose(t *testing.T) {
	if *composePath == "" {
		t.Skip("needs docker-compose; run make suite NAME=chart")
	}
	cmd := exec.CommandContext(t.Context(), *composePath, "--file", "compose.yaml", "config", "--format", "json")
	cmd.Env, cmd.Stderr = append(os.Environ(), "RHUMB_IMAGE=rhumb:test", "MODEL=/model.gguf"), t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	var project struct {
		Services map[string]struct{ Command []string }
	}
	if err := json.Unmarshal(out, &project); err != nil {
		t.Fatal(err)
	}
	args := append(project.Services["rhumb"].Command, "--help")
	if help, err := exec.CommandContext(t.Context(), rhumbtest.Binary(t), args...).CombinedOutput(); err != nil || !strings.Contains(string(help), "Run a gateway") {
		t.Errorf("rhumb %v: %v: %s", args, err, help)
	}
}
