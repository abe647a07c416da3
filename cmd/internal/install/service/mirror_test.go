package service

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
)

const (
	liveDir    = "/etc/letsencrypt/live/llm"
	archiveDir = "/etc/letsencrypt/archive/llm"
)

var liveFiles = []string{liveDir + "/fullchain.pem", liveDir + "/privkey.pem"}

// renew does what certbot does: it adds files to a directory that only root can enter, and replaces the links to them.
func (r *rig) renew(version int) {
	r.t.Helper()
	r.must(os.MkdirAll(r.path(liveDir), 0o755))
	for _, name := range []string{"fullchain", "privkey"} {
		file, link := fmt.Sprintf("%s%d.pem", name, version), r.path(liveDir+"/"+name+".pem")
		r.put(archiveDir+"/"+file, fmt.Sprint(name, " ", version))
		_ = os.Remove(link) // the first version has none
		r.must(os.Symlink("../../archive/llm/"+file, link))
	}
	r.must(os.Chmod(r.path("/etc/letsencrypt/archive"), 0o700))
	if os.Geteuid() != 0 { // the service's account is then the owner
		r.Hidden = append(r.Hidden, r.path("/etc/letsencrypt"))
	}
}

func (r *rig) serveWithCertbot() {
	r.t.Helper()
	r.serve()
	r.renew(1)
	r.flags.Settings["agent.tls.cert_file"], r.flags.Settings["agent.tls.key_file"] = r.path(liveFiles[0]), r.path(liveFiles[1])
}

// expectMirrors fails the test unless the mirrors are exactly those with the given contents.
func (r *rig) expectMirrors(want ...string) {
	r.t.Helper()
	var got []string
	for file, text := range r.files() {
		if isInside(file, mirrorDir) {
			got = append(got, text)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		r.t.Fatalf("the mirrors have %q, want %q", got, want)
	}
}

func (r *rig) mustRefresh(wantChanged int) {
	r.t.Helper()
	if changed, err := r.Refresh(); err != nil || len(changed) != wantChanged {
		r.t.Fatalf("the refresh changed %q, want %d files: %v", changed, wantChanged, err)
	}
}

func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("it needs files of several accounts")
	}
}

func TestTheServiceFollowsARenewal(t *testing.T) {
	r := newRig(t)
	if r.path(config.MirrorOf("/a")) != r.mirrorOf("/a") {
		t.Fatal("daemons look for the mirrors elsewhere")
	}
	r.serveWithCertbot()
	r.put("/etc/letsencrypt/archive/other/privkey1.pem", "another site's key")
	r.mustInstall(ServeUnit)
	r.expectMirrors("fullchain 1", "privkey 1")
	if !r.active[mirrorTimer] || !r.enabled[mirrorTimer] || !exists(r.unitFile(mirrorUnit)) || !exists(r.unitFile(mirrorTimer)) {
		t.Fatalf("nothing updates the mirrors; active: %v, enabled: %v", r.active, r.enabled)
	}
	if settings := r.files()[serveFile]; !strings.Contains(settings, "key_file: "+liveFiles[1]) {
		t.Errorf("the settings do not name the original:\n%s", settings)
	}
	r.mustRefresh(0)

	r.renew(2)
	r.mustRefresh(2)
	r.expectMirrors("fullchain 2", "privkey 2")
	account, _ := r.Account()
	r.must(filepath.Walk(r.path(mirrorDir), func(file string, info fs.FileInfo, err error) error {
		if err == nil && (info.Mode().Perm()&^0o110 != 0o640 || ownerOf(info) != Owner{UID: os.Geteuid(), GID: account.GID}) {
			t.Errorf("%s has the mode %v and the owner %v", file, info.Mode(), ownerOf(info))
		}
		return err
	}))

	r.must(os.Remove(r.path(liveFiles[1])))
	if _, err := r.Refresh(); err == nil || !strings.Contains(err.Error(), "privkey.pem") {
		t.Errorf("a refresh without the original: %v", err)
	}
	r.expectMirrors("fullchain 2", "privkey 2")

	_, err := r.Uninstall(t.Context())
	r.must(err)
	r.expectMirrors()
	if r.active[mirrorTimer] || r.enabled[mirrorTimer] || exists(r.unitFile(mirrorUnit)) || exists(r.unitFile(mirrorTimer)) {
		t.Errorf("the timer remains; active: %v, enabled: %v", r.active, r.enabled)
	}
}

func TestMirrorsFollowTheSettingsOfARunningService(t *testing.T) {
	r := newRig(t)
	r.serve()
	r.mustInstall(ServeUnit)
	if r.enabled[mirrorTimer] {
		t.Error("a service without mirrors has the timer")
	}
	r.renew(1)
	const backends = "agent:\n  backends: ['http://127.0.0.1:8000']\n"
	r.put(serveFile, backends+fmt.Sprintf("  tls: {cert_file: %s, key_file: %s}\n", r.path(liveFiles[0]), r.path(liveFiles[1])))
	r.failing = "stop " + ServeUnit
	r.mustInstall(ServeUnit)
	r.renew(2)
	r.mustRefresh(2)
	r.expectMirrors("fullchain 2", "privkey 2")

	r.put(serveFile, backends)
	r.mustInstall(ServeUnit)
	r.renew(3)
	r.mustRefresh(0)
	r.expectMirrors()
}

func TestAFailedInstallationLeavesNoMirror(t *testing.T) {
	for _, failing := range []string{"start " + mirrorTimer, "start " + ServeUnit} {
		r := newRig(t)
		r.serveWithCertbot()
		r.failing = failing
		r.expectFailure("the installation is as it was")
		if r.enabled[mirrorTimer] || r.active[mirrorTimer] {
			t.Errorf("the timer remains; active: %v, enabled: %v", r.active, r.enabled)
		}
	}
}

func TestAMirrorFollowsOnlyItsOwner(t *testing.T) {
	needRoot(t)
	const key, alice = "/users/alice/backend.key", 1234
	for name, keyOwner := range map[string]int{"her file": alice, "root's file in her directory": 0} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.serve()
			r.put(key, "the backend's key")
			r.put("/etc/secret", "root's secret")
			r.must(os.Chown(r.path("/users/alice"), alice, alice))
			r.must(os.Chown(r.path(key), keyOwner, alice))
			r.flags.Settings["agent.upstream.credential_file"] = r.path(key)
			r.mustInstall(ServeUnit)
			r.mustRefresh(0)

			r.must(os.Remove(r.path(key)))
			r.must(os.Symlink(r.path("/etc/secret"), r.path(key)))
			if _, err := r.Refresh(); err == nil || !strings.Contains(err.Error(), "another account") {
				t.Errorf("got %v", err)
			}
			r.expectMirrors("the backend's key")
		})
	}
}

func TestAMemberCannotAskForAMirrorItself(t *testing.T) {
	needRoot(t)
	r := newRig(t)
	r.renew(1)
	r.join(ownState)
	own := fmt.Sprintf("agent:\n  tls: {cert_file: %s, key_file: %s}\n", r.path(liveFiles[0]), r.path(liveFiles[1]))
	r.put(ownState+"/member/agent.own.yaml", own)
	r.mustInstall(MemberUnit)
	r.mustInstall(MemberUnit)
	r.expectMirrors("fullchain 1", "privkey 1")

	r.put("/users/root/backend.key", "a key")
	r.put(state+"/member/agent.own.yaml", own+"  upstream: {credential_file: "+r.path("/users/root/backend.key")+"}\n")
	r.expectFailure("only if root's settings name it")
	r.must(os.Chown(r.path(state+"/member/agent.own.yaml"), 0, -1))
	r.mustInstall(MemberUnit)
	r.expectMirrors("a key", "fullchain 1", "privkey 1")
}

func TestAGrowingServiceKeepsItsVariables(t *testing.T) {
	r := newRig(t)
	r.put("/users/alice/ca.pem", "a private CA")
	r.serve("SSL_CERT_FILE=ca.pem", "HTTPS_PROXY=http://proxy.test", "RHUMB_AGENT_LISTEN=127.0.0.1:9000")
	r.mustInstall(ServeUnit)
	r.join(state)
	r.mustInstall(MemberUnit)
	r.expectFiles(map[string]string{
		configDir + "/rhumb.env": "SSL_CERT_FILE=\"" + mirrorDir + "/users/alice/ca.pem\"\nHTTPS_PROXY=\"http://proxy.test\"\n",
	})
	r.put("/users/alice/ca.pem", "a new CA")
	r.mustRefresh(1)
	r.expectMirrors("a new CA")
}

func TestAPolicyFileIsNeverMirrored(t *testing.T) {
	r := newRig(t)
	r.serveWithCertbot()
	r.put(archiveDir+"/policy.yaml", "keys: []")
	r.flags.Settings["policy_file"] = r.path(archiveDir + "/policy.yaml")
	if _, err := r.install(); err == nil || !strings.Contains(err.Error(), "(policy_file)") {
		t.Fatalf("got %v, want an error that names policy_file", err)
	}
	r.expectMirrors()
}
