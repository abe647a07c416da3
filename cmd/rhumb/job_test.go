package main

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/credential"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// asJob runs a function with a credential, on a machine that has no files of the fleet.
func (l *lifecycle) asJob(secret string, work func(runner *testMachine)) {
	l.t.Setenv(credential.Variable, secret)
	defer func() { l.must(os.Unsetenv(credential.Variable)) }()
	runner := &testMachine{region: "runner", home: l.t.TempDir(), addr: l.machines[2].addr}
	work(runner)
	if left, _ := os.ReadDir(runner.home); len(left) > 0 {
		l.t.Errorf("the job has written %s to its home", left[0].Name())
	}
}

func (l *lifecycle) writeAccess(text string) { storeSuite{l}.writeAccess(text) }

func TestJobManagesAccessWithOneSecret(t *testing.T) {
	withTutorialFleet(t, func(l *lifecycle, us, eu, jp *testMachine) {
		unlimited := strings.TrimSpace(l.fileText(home.DefaultFleetDir + "/keys/api.token"))
		editor := l.mustRun(us, "keygen credential ci --expires 30d").stdout
		reader := l.mustRun(us, "keygen credential review --read-only").stdout
		l.expectOutput(us, "keygen credential eu", exitUsage, "name of a member")
		l.expectStatus(unlimited, http.StatusOK, eu)
		const apply = "apply access.yaml --prune --zone inference.test"

		l.asJob(reader, func(runner *testMachine) {
			l.expectOutput(runner, "keys list", exitOK, "default")
			l.writeAccess(l.mustRun(runner, "export").stdout)
			l.expectOutput(runner, apply+" --dry-run", exitOK, "no changes")
			l.writeAccess("keys: [{id: default, rate: 1}]")
			l.expectOutput(runner, apply+" --dry-run", exitUsage, "rhumb keys import")
			l.writeAccess("teams: [{name: lab}]\nroutes: [{name: chat, model: llama}]\nkeys: [{id: shop, sha256: sk-shop, team: lab}]")
			l.expectOutput(runner, apply+" --dry-run", exitOK, "- key default: last used 2000-01-01")
			l.expectOutput(runner, apply, exitUsage, "read-only")
		})
		l.asJob(editor, func(runner *testMachine) {
			l.expectOutput(runner, "apply access.yaml --zone staging.test", exitUsage, "not staging.test")
			l.expectOutput(runner, apply, exitOK, "applied in eu, jp, us")
			l.expectOutput(runner, "drain eu --reason test", exitUsage, "does not apply to rhumb drain")
			l.expectOutput(runner, "prices set llama --input 1 --output 1 --since 2000-01-01", exitUsage, "needs an operator")
		})
		l.expectStatus(unlimited, http.StatusUnauthorized, l.machines...)
		l.expectStatus("sk-shop", http.StatusOK, l.machines...)
		l.expectOutput(us, "keys list", exitOK, "changed by ci")

		l.stop(us)
		l.asJob(editor, func(runner *testMachine) { l.expectOutput(runner, "keys disable shop", exitOK, "disabled shop") })
		l.boot(us)
		l.expectStatus("sk-shop", http.StatusUnauthorized, l.machines...)

		l.mustRun(us, "keygen revoke ci")
		l.mustRun(us, "gossip revoke fleet/keys/revoked.pem")
		<-time.After(5 * time.Second)
		l.asJob(editor, func(runner *testMachine) { l.expectOutput(runner, "keys enable shop", exitFailed, "was revoked") })
		l.asJob(reader, func(runner *testMachine) { l.expectOutput(runner, "keys list", exitOK, "disabled") })
		l.expectStatus("sk-shop", http.StatusUnauthorized, jp)
	})
}

func TestRequiredTargetIsNeverTheRunnersHome(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "home")
	if err := os.WriteFile("access.yaml", []byte("keys: [{id: shop}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	expect := func(want string, args ...string) {
		t.Helper()
		if code, _, stderr := rhumb(t, args...); code != exitUsage || !strings.Contains(stderr, want) || !home.IsAbsent("home") {
			t.Errorf("rhumb %v: exit %d: %s", args, code, stderr)
		}
	}
	expect("set $RHUMB_CREDENTIAL", "apply", "access.yaml", "--zone", "inference.test")
	expect("set $RHUMB_CREDENTIAL", "keys", "create", "shop", "--zone", "inference.test")
	expect("--zone is empty", "apply", "access.yaml", "--zone", "")
	t.Setenv(credential.Variable, "")
	expect("it is empty", "apply", "access.yaml")
}

func TestRotationOutlastsAChangeAcrossAPartition(t *testing.T) {
	withTutorialFleet(t, func(l *lifecycle, us, eu, _ *testMachine) {
		leaked := map[string]string{"shop": l.newToken(us, "shop"), "default": strings.TrimSpace(l.fileText("fleet/keys/api.token"))}
		l.isolate(eu)
		<-time.After(10 * time.Second)
		rotated := map[string]string{}
		for id := range leaked {
			rotated[id] = strings.TrimSpace(l.mustRun(us, "keys rotate "+id).stdout)
			<-time.After(time.Second)
			l.mustRun(eu, "keys limit "+id+" --rate 900 --as fleet/keys/operator")
		}
		l.heal()
		<-time.After(time.Minute)
		for id := range leaked {
			l.expectStatus(leaked[id], http.StatusUnauthorized, l.machines...)
			l.expectStatus(rotated[id], http.StatusOK, l.machines...)
		}
	})
}
