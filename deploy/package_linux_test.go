package deploy

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// startEarlierAgent starts a process that has the arguments, environment and directory of an agent, and returns its ID.
func startEarlierAgent(t *testing.T, dir string, args, env []string) int {
	t.Helper()
	writePrivate(t, filepath.Join(dir, "agent"), []byte("echo started; read -r line\n"))
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"agent"}, args...)...)
	cmd.Dir = dir
	cmd.Env = env
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test has killed it
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return cmd.Process.Pid
}

// configurePackage runs the package's postinst in root, where systemd names pid as the agent's process.
func configurePackage(t *testing.T, root string, pid int) (string, error) {
	t.Helper()
	for _, dir := range []string{"usr/bin", "run/systemd/system", "var/lib/rhumb"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(rhumbtest.Binary(t), filepath.Join(root, "usr/bin/rhumb")); err != nil {
		t.Fatal(err)
	}
	const standIns = `systemd_sysusers() { :; }
		alias systemd-sysusers=systemd_sysusers
		systemctl() { case $1 in show) echo %d ;; daemon-reload | is-active) ;; *) echo "unexpected: systemctl $*"; exit 3 ;; esac; }
		. release/debian/postinst`
	cmd := exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprintf(standIns, pid), "postinst", "configure")
	cmd.Env = append(os.Environ(), "DPKG_ROOT="+root)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestPackageStopsAnUpgradeThatWouldEndAnAgent(t *testing.T) {
	for name, c := range map[string]struct {
		args, env string
		stops     bool
	}{
		"open without saying so": {args: "--config open.yaml", stops: true},
		"opened by the unit":     {args: "--config=open.yaml --require-keys=false"},
		"opened by a variable":   {args: "-c open.yaml", env: "RHUMB_AGENT_AUTH_MODE=none"},
		"on loopback":            {args: "-c open.yaml --set agent.listen=127.0.0.1:8443"},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			writePrivate(t, filepath.Join(root, "open.yaml"), []byte(`agent: {listen: [":8443"], backends: ["http://127.0.0.1:8000"]}`))
			out, err := configurePackage(t, root, startEarlierAgent(t, root, strings.Fields(c.args), strings.Fields(c.env)))
			if (err != nil) != c.stops || strings.Contains(out, "mode: none") != c.stops {
				t.Errorf("error %v, want one with the line to add: %t\n%s", err, c.stops, out)
			}
		})
	}
	if out, err := configurePackage(t, t.TempDir(), 0); err != nil {
		t.Errorf("without a running agent: %v: %s", err, out)
	}
}
