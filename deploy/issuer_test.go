package deploy

import (
	"encoding/base64"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/rhumb-lb/rhumb/gossip/fleet/certmanagertest"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// files maps file names to contents.
type files map[string][]byte

// secretsFrom returns the shared Secret, and those that an issuer would write for a release's Certificates.
func (all documents) secretsFrom(t *testing.T, issuer *certmanagertest.Secret) map[string]files {
	t.Helper()
	random := func(letter string) []byte {
		return base64.StdEncoding.AppendEncode(nil, []byte(strings.Repeat(letter, 32)))
	}
	secrets := map[string]files{"rhumb-shared": {"gossip.key": random("g"), "pepper": random("p"), "admin.token": random("a")}}
	type certificate struct {
		Spec struct {
			certmanagertest.Spec
			SecretName string
		}
	}
	for id, d := range all {
		if d.Kind != "Certificate" {
			continue
		}
		spec := as[certificate](t, all, id).Spec
		issued, err := issuer.Issue(spec.Spec, time.Now())
		if err != nil {
			t.Fatalf("%s: %v", id, err)
		}
		secrets[spec.SecretName] = files{"tls.crt": issued.Cert, "tls.key": issued.Key, "ca.crt": issued.CA}
	}
	return secrets
}

// contents returns the files of a volume.
func (all documents) contents(t *testing.T, v corev1.Volume, secrets map[string]files) files {
	t.Helper()
	found := files{}
	add := func(name string, items []corev1.KeyToPath) {
		if items == nil {
			found = secrets[name]
		}
		for _, item := range items {
			found[item.Path] = secrets[name][item.Key]
		}
		if secrets[name] == nil {
			t.Errorf("the volume %s needs the further Secret %s", v.Name, name)
		}
	}
	switch {
	case v.ConfigMap != nil:
		for name, text := range as[corev1.ConfigMap](t, all, "ConfigMap/"+v.ConfigMap.Name).Data {
			found[name] = []byte(text)
		}
	case v.Secret != nil:
		add(v.Secret.SecretName, v.Secret.Items)
	case v.Projected != nil:
		for _, s := range v.Projected.Sources {
			add(s.Secret.Name, s.Secret.Items)
		}
	}
	return found
}

// checkWithFiles gives a daemon its volumes, and runs the checks of its start.
func (all documents) checkWithFiles(t *testing.T, pod corev1.PodSpec, secrets map[string]files) error {
	t.Helper()
	root, c := t.TempDir(), pod.Containers[0]
	// The directors' own names resolve only in a cluster.
	local := strings.NewReplacer("/etc/rhumb", root, "/var/lib/rhumb", root,
		"advertise: rhumb-ns1.inference.svc.cluster.local", "advertise: 192.0.2.1", "advertise: ns2.lb.example.com", "advertise: 198.51.100.1")
	for _, m := range c.VolumeMounts {
		if i := slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name }); i >= 0 {
			for name, data := range all.contents(t, pod.Volumes[i], secrets) {
				writePrivate(t, filepath.Join(local.Replace(m.MountPath), name), []byte(local.Replace(string(data))))
			}
		}
	}
	check := exec.CommandContext(t.Context(), rhumbtest.Binary(t), "check", "config", local.Replace(c.Args[2]))
	check.Env = strings.Split(local.Replace(strings.Join(environment(&c, "10.244.1.7", "pod-1"), "\n")), "\n")
	if out, err := check.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// tutorialValues writes the values file of the tutorial's fleet, and returns its path.
func tutorialValues(t *testing.T) string {
	t.Helper()
	text := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(read(t, "README.md"))[1]
	file := filepath.Join(t.TempDir(), "fleet.yaml")
	writePrivate(t, file, []byte(strings.Replace(text, "HASH", strings.Repeat("ab", 32), 1)))
	return file
}

// The agents of the Secret rhumb-cluster must trust the issuer before the director presents its certificate.
func TestOneClusterTrustsTheIssuerOneSyncAhead(t *testing.T) {
	issuer, err := certmanagertest.SelfSigned(certmanagertest.Spec{CommonName: "rhumb", IsCA: true}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	ca := filepath.Join(t.TempDir(), "ca.crt")
	writePrivate(t, ca, issuer.Cert)
	alone := oneCluster("service=models/vllm")
	before, after := renderAll(t, alone...), renderAll(t, append(alone, "--set-file", "issuerCA="+ca)...)
	if got := strings.Join(changed(before, after), " "); got != "ConfigMap/rhumb-agent ConfigMap/rhumb-ns1 Deployment/rhumb-agent StatefulSet/ns1" {
		t.Errorf("issuerCA changes %s, want both daemons' files and pods", got)
	}
	if failures := after.verify(t); failures != "" {
		t.Error(failures)
	}
	for id, file := range map[string]string{"ConfigMap/rhumb-agent": "agent.yaml", "ConfigMap/rhumb-ns1": "director.yaml"} {
		data := as[corev1.ConfigMap](t, after, id).Data
		for _, want := range []string{" ca_file: /etc/rhumb/fleet/fleet.pem\n", " issuer_ca_file: /etc/rhumb/config/issuer.pem\n"} {
			if !strings.Contains(data[file], want) || data["issuer.pem"] != string(issuer.Cert) {
				t.Errorf("%s lacks %q or the CA: %v", id, want, data)
			}
		}
	}
	if out, err := helmTemplate(t, append(beforeGrowth(), "--set-file", "issuerCA="+ca)...); err == nil || !strings.Contains(out, "issuerCA belongs in the sync before") {
		t.Errorf("both steps in one sync: got %v: %.300s", err, out)
	}
}

func TestDaemonsNeedOnlyTheIssuerAndTheSharedSecret(t *testing.T) {
	tutorial, earlierCA := tutorialValues(t), filepath.Join(newFleet(t).dir, "keys", "fleet.pem")
	issuer, err := certmanagertest.SelfSigned(certmanagertest.Spec{CommonName: "rhumb", IsCA: true}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"-f", tutorial, "--set", "region=us-east"},
		{"-f", tutorial, "--set", "region=eu-west,regions.eu-west.draining=true,regions.eu-west.address=2001:db8::10"},
		{"-f", tutorial, "--set", "region=ap-northeast,directors.ns1.region=ap-northeast", "--set-file", "fleetCA=" + earlierCA},
		beforeGrowth(),
	} {
		all := renderAll(t, args...)
		if failures := all.verify(t); failures != "" {
			t.Errorf("%v: %s", args, failures)
		}
		secrets := all.secretsFrom(t, issuer)
		for id, pod := range all.pods(t) {
			if all[id].isHook() {
				continue
			}
			if err := all.checkWithFiles(t, pod.Spec, secrets); err != nil {
				t.Errorf("%v: %s: %v", args, id, err)
			}
		}
	}
}
