package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

func TestGitAddTakesNoSecret(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	git := func(args ...string) string {
		t.Helper()
		out, err := exec.Command("git", args...).CombinedOutput()
		if err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, t.TempDir())
	do := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			if code, _, stderr := rhumb(t, strings.Fields(line)...); code != exitOK {
				t.Fatalf("rhumb %s: exit %d\n%s", line, code, stderr)
			}
		}
	}
	do("keys create alice", "backup before.zip")
	if err := os.Remove("before.zip"); err != nil || !home.IsAbsent(".gitignore") {
		t.Fatalf("outside any repository, a .gitignore was written: %v", err)
	}
	git("init", "-q")
	do("backup backup[1].zip", "keys create bob --keys own/keys.yaml")
	if err := os.Rename(".git", ".git.away"); err != nil {
		t.Fatal(err)
	}
	do("init --zone inference.test --deploy join --region us,location=aws/us-east-1,address=192.0.2.10 --director ns1,region=us",
		"keygen operator second", "keygen operator third --out people", "keygen gossip", "keygen pepper", "keygen dnssec inference.test --zsk",
		"keygen cluster --endpoint http://agent:8000")
	if err := os.Rename(".git.away", ".git"); err != nil {
		t.Fatal(err)
	}
	git("add", "-A")
	added := git("ls-files")
	for _, secret := range []string{"second.key", "third.key", "gossip.key", "pepper", ".private", ".zip", "rhumb-cluster", "fleet/keys"} {
		if strings.Contains(added, secret) {
			t.Errorf("%s is added:\n%s", secret, added)
		}
	}
	if !strings.Contains(added, "second.pem") || !strings.Contains(added, "fleet/init.json") {
		t.Errorf("a public file is not added:\n%s", added)
	}
}
