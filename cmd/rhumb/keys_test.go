package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

func TestKeysCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, ".")
	hash := strings.Repeat("ab", 32)
	const comment = "# owned by the search team"
	file := "keys:\n  " + comment + "\n  - {id: search, hash: " + hash + ", models: &m [llama], expires: 2001-02-03}\n  - {id: ads, hash: " + hash + ", models: *m}\n"
	if err := os.WriteFile("keys.yaml", []byte(file), 0o640); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		args string
		code int
		want string // part of the output, with runs of spaces reduced to one
	}{
		{"keygen pepper", exitOK, ""},
		{"keygen key new --keys keys.yaml --expires 2999-01-31 --rate 2", exitOK, "added to keys.yaml"},
		{"keygen key old --keys keys.yaml --expires 2001-01-01", exitUsage, "has passed"},
		{"keys list", exitOK, "ads active never llama all normal none file new active 2999-01-31T00:00:00Z all all normal rate=2 file search expired 2001-02-03T00:00:00Z llama"},
		{"keys expire search never", exitOK, "to never"},
		{"keys expire ads 2999-06-01T12:00:00+02:00", exitOK, "to 2999-06-01T10:00:00Z"},
		{"keys expire new 0s", exitOK, "set the expiry of new"},
		{"keys list -o json", exitOK, `"id":"new","state":"expired"`},
		{"keys expire new 90d", exitOK, "set the expiry of new"},
		{"keys list -o json", exitOK, `"id":"new","state":"active"`},
		{"keys limit new --rate 0 --model llama", exitOK, "llama all normal none"},
		{"keys limit new --burst 3", exitUsage, "a burst without a rate"},
		{"keys limit new --user-budget 5", exitUsage, "set user_from"},
		{"keys limit new --user-from X-User", exitUsage, "a header like header:"},
		{"keys limit new --user-from header:authorization", exitUsage, "carries a credential"},
		{"keys limit new --user-from header:X-User --user-tokens-per-day 2k", exitOK, "normal none header:X-User tokens_per_day=2000"},
		{"keys limit new --user-from body --user-concurrent-streams 2", exitOK, "body concurrent_streams=2,tokens_per_day=2000"},
		{"keys list -o json", exitOK, `"user_from":"body","user_limits":{"concurrent_streams":2,"tokens_per_day":2000}`},
		{"keys limit new --user-from none", exitUsage, "remove those limits"},
		{"keys limit new --user-from none --user-concurrent-streams 0 --user-tokens-per-day 0", exitOK, "LIMITS new"},
		{"keys limit new", exitUsage, "no setting to change"},
		{"keys expire new soon", exitUsage, "write a duration like 90d"},
		{"keys revoke serch", exitUsage, "did you mean search?"},
		{"keys revoke ads --keys keys.yaml", exitOK, "revoked ads"},
		{"keys revoke new", exitOK, "revoked new"},
		{"keys list", exitOK, "new revoked - - - - - changed by local search active never llama"},
		{"keys create ads --keys keys.yaml", exitUsage, "prevails over the file"},
		{"keys create other --keys other/keys.yaml", exitOK, "added other to other/keys.yaml"},
		{"keys revoke other --keys other/keys.yaml", exitUsage, "edit the file yourself"},
		{"keys import other/keys.yaml", exitUsage, "another pepper"},
		{"keygen key more --keys more.yaml", exitOK, ""},
		{"keys import more.yaml", exitOK, "imported 1 keys"},
		{"keys list --keys " + filepath.Join("no", "file"), exitUsage, "no such file"},
	} {
		code, stdout, stderr := rhumb(t, strings.Fields(step.args)...)
		if got := strings.Join(strings.Fields(stdout+stderr), " "); code != step.code || !strings.Contains(got, step.want) {
			t.Fatalf("rhumb %s: exit %d: %s\nwant exit %d: %s", step.args, code, got, step.code, step.want)
		}
	}
	if text, err := os.ReadFile("keys.yaml"); err != nil || !strings.Contains(string(text), comment) || !strings.Contains(string(text), "id: ads") {
		t.Errorf("the keys file was edited: %s, %v", text, err)
	}
}
