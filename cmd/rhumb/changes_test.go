package main

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// changeKeysAndRoutes runs the commands on a joined machine whose gateway serves llama. Each returns only once its
// change is in effect, so nothing here waits.
func changeKeysAndRoutes(t *testing.T, gateway string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	expect := func(token, model string, want int) {
		t.Helper()
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, gateway+"/v2/models/"+model, http.NoBody)
		req.Header.Set("X-Api-Key", token)
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if _ = res.Body.Close(); res.StatusCode != want {
			t.Errorf("%s: status %d, want %d", model, res.StatusCode, want)
		}
	}
	run := func(args string, wantCode int, want string) {
		t.Helper()
		code, stdout, stderr := rhumb(t, strings.Fields(args)...)
		if got := strings.Join(strings.Fields(stdout+stderr), " "); code != wantCode || !strings.Contains(got, want) {
			t.Fatalf("rhumb %s: exit %d: %s\nwant exit %d: %s", args, code, got, wantCode, want)
		}
	}
	token := createKey(t, "team", "--model", "chat")
	expect(token, "llama", http.StatusForbidden)
	run("keys create team", exitUsage, "already has a key")
	run("keys create default", exitUsage, "already has a key")
	run("routes set chat lama", exitFailed, "did you mean llama?")
	run("routes set chat llama mistral=1", exitUsage, "needs a whole number as its weight")
	run("routes set chat llama=1 next=0", exitOK, "chat goes to llama=1 next=0 applied in eu")
	run("routes set other chat", exitUsage, "is an alias")
	run("retire model llama", exitFailed, "strand the clients of the route chat")
	run("keys create typos --region ue --geography eu --model chat,lama", exitOK,
		`warning: no region has the model "lama"; did you mean llama? warning: there is no region "ue" warning: no region has the geography "eu" created`)
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		var list backends.List
		getAdmin(t, backends.Path, &list)
		return len(list.Warnings) == 0
	}, "the director has heard from all agents, and so knows every provider")
	run("keys limit typos --region all --provider absent", exitOK, `no region has the provider "absent"`)
	run("keys limit typos --provider none", exitOK, "applied in eu")
	replaceDuring(t, &completionTimeout, waitTimeout)
	run("__complete keys revoke ty", exitOK, "typos :4")
	run("routes list", exitOK, "chat llama=1 next=0 operator")
	expect(token, "chat", http.StatusOK)
	run("keys limit team --model all --tokens-per-day 5M", exitOK, "all all normal tokens_per_day=5000000 applied in eu")
	expect(token, "llama", http.StatusOK)
	_, rotated, _ := rhumb(t, "keys", "rotate", "team", "--grace", "1d")
	expect(token, "llama", http.StatusOK)
	expect(strings.TrimSpace(rotated), "llama", http.StatusOK)
	run("keys limit team --rate 500", exitOK, "rate=500,tokens_per_day=5000000 applied in eu")
	expect(token, "llama", http.StatusOK)
	old := changeset.Change{Kind: changeset.Key, Name: "saved", By: "former"}
	old.Follow(nil, "ns1", time.Now().AddDate(-2, 0, 0))
	err := old.SetRecord(keyring.Key{Hash: keyring.Hash(nil, "saved"), Unpeppered: true})
	if err != nil || backup.AppendChanges("fleet/keys/"+backup.ChangesName, []changeset.Change{old}) != nil {
		t.Fatal("the copy of the changes was not extended", err)
	}
	early := absolute("early.zip")
	t.Setenv(home.Variable, absolute(os.Getenv(home.Variable)))
	run("backup early.zip", exitOK, "holds secrets")
	run("keys revoke team", exitOK, "revoked team applied in eu")
	expect(strings.TrimSpace(rotated), "llama", http.StatusUnauthorized)
	expect(token, "llama", http.StatusUnauthorized)
	run("keys limit team --rate 1", exitUsage, "revoked the key")
	run("keys revoke taem", exitUsage, "no agent had a key")
	run("keys limit default --rate 500", exitOK, "rate=500 applied in eu")
	run("keys import fleet/keys/keys.yaml", exitOK, "imported 1 keys")
	run("keys import fleet/keys/keys.yaml", exitOK, "imported 0 keys")
	createKey(t, "foreign", "--keys", "elsewhere/keys.yaml")
	run("keys import elsewhere/keys.yaml", exitUsage, "another pepper")
	run("routes remove chat", exitOK, "applied in eu")
	run("changes resign", exitOK, "signed 6 keys and routes again")
	run("keys list", exitOK, "default active never all all normal rate=500 changed by operator taem revoked")
	run("changes", exitOK, "eu/agent-1 applied")

	run("restore early.zip --dir restored", exitOK, "applied in eu")
	t.Chdir(t.TempDir())
	run("restore "+early, exitOK, "applied in eu")
	if !home.IsAbsent(home.DefaultFleetDir) {
		t.Error("a restore has made a second directory for the fleet")
	}
	t.Chdir(filepath.Dir(early))
	run("keys list", exitOK, "saved active")
	run("keys list", exitOK, "team revoked")
}

// A machine that has only joined must not write a key that the fleet never sees.
func TestKeysNeedAnOperatorOnAJoinedMachine(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	if err := (home.Context{Source: "join", Admin: []string{"127.0.0.1:1"}}).Save(); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"keys create alice", "keys revoke alice", "routes set chat llama"} {
		code, stdout, stderr := rhumb(t, strings.Fields(command)...)
		if code != exitUsage || stdout != "" || !strings.Contains(stderr, "the machine that ran rhumb init") || !home.IsAbsent(home.ServeIn(os.Getenv(home.Variable)).Keys) {
			t.Errorf("rhumb %s: exit %d: %s%s", command, code, stdout, stderr)
		}
	}
}

// A flag that rhumb keys limit accepted and ignored would leave a key less restricted than the operator believes.
func TestLimitAppliesEveryKeyFlag(t *testing.T) {
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(keyFlags).add(all)
	all.VisitAll(func(flag *pflag.Flag) {
		var f keyFlags
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		f.add(flags)
		value := map[string]string{"expires": "1d", "priority": "low", "user-from": "body"}[flag.Name]
		if value == "" {
			value = "1"
		}
		k := keyring.Key{ID: "k", Hash: [keyring.HashSize]byte{1}, Rate: 5}
		before := k.Digest()
		if err := flags.Set(flag.Name, value); err != nil {
			t.Fatal(err)
		}
		set, err := f.changes(flags)
		if err != nil {
			t.Fatalf("--%s: %v", flag.Name, err)
		}
		set(&k)
		if k.Digest() == before {
			t.Errorf("--%s has no effect", flag.Name)
		}
	})
}
