package main

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

// These tests never run rhumb service itself, which would change this machine. Package service tests it in a directory.

func TestEveryFlagOfServeReachesTheService(t *testing.T) {
	none, err := parseDaemonFlags([]string{"serve"}, "/srv")
	if err != nil || len(none.Settings) > 0 {
		t.Fatal(none, err)
	}
	newServe().Flags().VisitAll(func(f *pflag.Flag) {
		got, err := parseDaemonFlags([]string{"serve", "--" + f.Name + "=true"}, "/srv")
		if err != nil || reflect.DeepEqual(got, none) {
			t.Errorf("--%s is lost: %v", f.Name, err)
		}
		for path := range got.Settings {
			if config.SettingOf("RHUMB_"+strings.ToUpper(strings.ReplaceAll(path, ".", "_"))) != path {
				t.Errorf("--%s gives %s, which is no setting", f.Name, path)
			}
		}
	})
	got, err := parseDaemonFlags(strings.Fields("serve --backend http://a,http://b --backend http://c --tls-cert c.pem --tls-key /k.pem --require-keys=false"), "/srv")
	const want = "map[agent.backends:[http://a http://b http://c] agent.tls.cert_file:/srv/c.pem agent.tls.key_file:/k.pem]"
	if err != nil || fmt.Sprint(got.Settings) != want || !got.IsOpen {
		t.Errorf("got %+v, %v", got, err)
	}
}

var initOneMachine = []string{"init", "--invite", "--zone", "z.test", "--region", "eu,location=aws/eu-west-1,address=192.0.2.10", "--director", "ns1,region=eu"}

func TestCommandsFollowTheStateDirectoryToTheService(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	own := filepath.Join(dir, "home")
	t.Setenv(home.Variable, own)
	joinThrough(t, initOneMachine, "--backend", "http://127.0.0.1:1")
	agent := loadMember(filepath.Join(own, home.MemberName))["agent"]
	if changes := home.ChangesOfAgent(agent, own); os.MkdirAll(filepath.Dir(changes), 0o700) != nil || os.WriteFile(changes, nil, 0o600) != nil {
		t.Fatal("the agent's changes were not written")
	}
	before := home.ServiceDir
	home.ServiceDir = filepath.Join(dir, "service")
	t.Cleanup(func() { home.ServiceDir = before })
	if os.Rename(own, home.ServiceDir) != nil || os.Symlink(home.ServiceDir, own) != nil || home.FollowMove(own, home.ServiceDir) != nil {
		t.Fatal("the move failed")
	}
	if files := home.ChangesOfMember(filepath.Join(home.ServiceDir, home.MemberName)); len(files) != 1 || home.RemoveFiles(files) != nil {
		t.Errorf("after the move, the agent finds its changes in %q", files)
	}

	t.Chdir(t.TempDir())
	if got := joinThrough(t, []string{"invite", "eu"}); !strings.Contains(got, home.ServiceDir) || !strings.Contains(got, "If the service is running") {
		t.Errorf("a further join printed %s", got)
	}
	for _, args := range [][]string{{"run"}, {"serve", "--backend", "http://127.0.0.1:1"}} {
		if code, _, stderr := rhumb(t, args...); code != exitUsage || !strings.Contains(stderr, "this installation is a service") {
			t.Errorf("rhumb %s: exit %d, %s", args[0], code, stderr)
		}
	}
}

func TestANewAddressInvitesOnlyThatMachine(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "eu")
	joinThrough(t, initOneMachine, "--backend", "http://127.0.0.1:1")
	if spec, err := scaffold.Load("fleet"); err != nil || !spec.Prometheus {
		t.Errorf("adding Prometheus would take a join: %v", err)
	}
	t.Setenv(home.Variable, "us")
	joinThrough(t, []string{"init", "--invite", "--region", "us,location=aws/us-east-1,address=192.0.2.20", "--director", "ns2,region=us"})

	move := []string{"init", "--region", "us,location=aws/us-east-1,address=192.0.2.21"}
	mustRun(t, "2. Add at the parent zone:\n       ns2.z.test. 3600 IN A 192.0.2.21\n  3. Remove at the parent zone:\n       ns2.z.test. 3600 IN A 192.0.2.20\n", move...)
	if got := joinThrough(t, []string{"init", "--invite", "--region", "us,location=aws/us-east-1,address=192.0.2.22"}); strings.Count(got, "gossip.advertise") != 1 {
		t.Errorf("the machine that has moved printed %s", got)
	}
	t.Setenv(home.Variable, "eu")
	if got := joinThrough(t, []string{"invite", "eu"}); !strings.Contains(got, "loads the changes") {
		t.Errorf("a later join of another machine printed %s", got)
	}
}

func TestAJoinWithAConflictPromisesNoReload(t *testing.T) {
	got := joined{Again: true, Conflicts: []string{"agent.yaml"}}.String()
	if strings.Contains(got, "loads the changes") || !strings.Contains(got, "merged agent.yaml.new") {
		t.Error(got)
	}
}
