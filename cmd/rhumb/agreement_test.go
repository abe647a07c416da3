package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// preferredFlags maps names that no flag should have to those that other commands use.
var preferredFlags = map[string]string{"for": "expires", "valid": "expires", "days": "expires", "timeout": "wait", "minutes": "since", "out": "dir"}

func TestCommandsAgree(t *testing.T) {
	for _, cmd := range withDescendants(newRoot()) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			name := cmd.CommandPath() + " --" + f.Name
			// These are not a lifetime and the fleet's directory, but a running time and any file.
			isKeygenOutput := f.Name == "out" && cmd.Parent().Name() == "keygen"
			if preferred := preferredFlags[f.Name]; preferred != "" && name != "rhumb drill fuzz --for" && !isKeygenOutput {
				t.Errorf("%s: use --%s", name, preferred)
			}
			if f.Value.Type() == "duration" {
				if err := f.Value.Set("2d"); err != nil || f.Value.String() != "48h0m0s" || f.Value.Set("2") == nil {
					t.Errorf("%s is %s: %v", name, f.Value, err)
				}
			}
			for _, value := range map[string][]string{"wait": {"2d"}, "expires": {"2d", "2100-01-01"}}[f.Name] {
				if err := f.Value.Set(value); err != nil {
					t.Errorf("%s %s: %v", name, value, err)
				}
			}
			if slices.Contains([]string{"since", "until", "at"}, f.Name) {
				checkWindow(t, cmd, f.Name)
			}
			takesName := slices.Contains([]string{"region", "model", "key"}, f.Name) && cmd.Flag("admin") != nil
			if _, completes := cmd.GetFlagCompletionFunc(f.Name); takesName && !completes {
				t.Errorf("%s has no completion", name)
			}
		})
	}
}

// checkWindow checks that a flag takes an age, a date and a time, and sends them in a form that daemons accept.
func checkWindow(t *testing.T, cmd *cobra.Command, name string) {
	t.Helper()
	accepted := regexp.MustCompile(`minutes=60$|(since|until)=\d{4}-\d\d-\d\d$|^at=\d{4}-\d\d-\d\dT`)
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cmd.Name() == "export" {
			serveIdleFleet(w, r)
		} else if accepted.MatchString(r.URL.RawQuery) {
			_, _ = io.WriteString(w, "{}")
		}
	}))
	defer daemon.Close()
	for value, want := range map[string]int{"7d": exitOK, "2020-01-31": exitOK, "2020-01-31T18:00:00Z": exitOK, "monday": exitUsage, "-1d": exitUsage} {
		args := append(strings.Fields(cmd.CommandPath())[1:], "--"+name, value, "--admin", daemon.URL)
		isCorrection := cmd.CommandPath() == "rhumb prices set"
		if readsTotals := cmd.Name() == "usage" || isCorrection; readsTotals && strings.Contains(value, "T18") { // those have only whole days
			want = exitUsage
		}
		if isCorrection { // it needs a real daemon, as in TestPricesAreCorrected
			if _, err := parseSince(value, time.Now()); (err == nil) != (want == exitOK) {
				t.Errorf("%v: %v", args, err)
			}
			continue
		}
		if cmd.Name() == "explain" {
			args = append(args, "192.0.2.1")
		}
		if code, _, errs := rhumb(t, args...); code != want {
			t.Errorf("%v: exit %d, %s", args, code, errs)
		}
	}
}

// serveIdleFleet stands in for a director with one pod.
func serveIdleFleet(w http.ResponseWriter, r *http.Request) {
	var body any
	switch path.Base(r.URL.Path) {
	case "overview":
		region := adminapi.Region{ID: "eu", Models: []adminapi.Model{{Name: "m", Pods: 1, Slots: 1}}}
		body = adminapi.Overview{Regions: []adminapi.Region{region}, Models: []adminapi.Traffic{{Model: "m"}}}
	case "peaks":
		if _, err := time.Parse(time.RFC3339, r.URL.Query().Get("since")); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
	}
	_ = json.NewEncoder(w).Encode(body)
}

func TestPastTime(t *testing.T) {
	now := time.Date(2026, 3, 8, 1, 0, 0, 0, time.FixedZone("east", 7200))
	for text, want := range map[string]string{"7d": "2026-02-28T23:00:00Z", "2026-01-02": "2026-01-02T00:00:00Z", "2026-01-02T03:04:05.5+01:00": "2026-01-02T02:04:05.5Z"} {
		var flags pflag.FlagSet
		flags.String("since", text, "")
		if got, err := pastTime(flags.Lookup("since"), now); err != nil || got.Format(time.RFC3339Nano) != want {
			t.Errorf("%s is %v, %v", text, got, err)
		}
	}
}

func TestDrainWait(t *testing.T) {
	for line, want := range map[string]string{
		"eu --wait":       "[eu] true <nil>",
		"--wait 5m":       "[5m] true <nil>", // a region may have that name
		"eu --wait=false": "[eu] false <nil>",
		"eu --wait 1d":    "[eu] true 24h0m0s",
		"--wait 5m eu":    "[eu] true 5m0s",
		"--wait=5m eu":    "[eu] true 5m0s",
		"eu --wait 0s":    "[eu] true 0s",
		"eu --wait us":    "refused",
		"eu 5m --wait":    "refused",
		"5m eu":           "refused",
		"eu --wait=soon":  "refused",
	} {
		var cmd cobra.Command
		var w drainWait
		w.add(&cmd)
		got := "refused"
		if cmd.ParseFlags(strings.Fields(line)) == nil && cmd.ValidateArgs(cmd.Flags().Args()) == nil {
			got = fmt.Sprint(w.takeLimit(cmd.Flags().Args()), w.enabled, w.limit)
		}
		if got != want {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

func TestCommandsFindTheFleetFromAnotherDirectory(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	t.Chdir(t.TempDir())
	dir := t.TempDir()
	mustRun(t, "", "init", "--dir", dir, "--deploy", "join", "--from-serve=false", "--zone", "z.test",
		"--director", "ns1,region=eu", "--region", "eu,lat=1,lon=1,address=192.0.2.1")
	mustRun(t, dir, "renew")
	mustRun(t, dir, "renew", "--dir", dir)
	expectFailure(t, exitUsage, "fleet.pem", "keygen operator bob") // it would sign with a CA that nobody named
	mustRun(t, "bob.pem", "keygen", "operator", "bob", "--fleet", dir+"/keys/fleet.pem")
	expectFailure(t, exitUsage, "recorded no models", "check fleet")
	expectFailure(t, exitUsage, "--listen", "invite --listen invalid")
	expectFailure(t, exitUsage, "absent has no init.json", "check fleet --dir absent")
	expectFailure(t, exitUsage, "absent/fleet.pem", "renew --dir absent")
	if err := os.Mkdir(home.DefaultFleetDir, 0o700); err != nil {
		t.Fatal(err)
	}
	expectFailure(t, exitUsage, "fleet has no init.json", "check fleet")
}

func TestServeKnowsItsNames(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	t.Chdir(t.TempDir())
	replaceDuring(t, &completionTimeout, waitTimeout)
	backend := chatBackend(t)
	writeText(t, "serve.yaml", "agent: {limits: {total_timeout: 1d}, providers: [{name: hosted, url: '"+backend+"/v1', models: [{name: large}]}]}")
	expectFailure(t, exitUsage, "--backend", "check config serve.yaml")
	mustRun(t, "total_timeout: 24h", "check", "config", "serve.yaml", "--backend", backend, "--print")
	startServe(t, "--config", "serve.yaml", "--backend", backend)
	expectOutput(t, "status", `local +ready +m +1 `)
	mustRun(t, "", "routes", "set", "chat", "m")
	for _, line := range []string{"keys create alice --model m,chat,large --provider hosted", "keys create bob --region local"} {
		if code, _, errs := rhumb(t, strings.Fields(line)...); code != exitOK || strings.Contains(errs, "warning") {
			t.Errorf("%s: exit %d, %s", line, code, errs)
		}
	}
	expectOutput(t, "keys create carol --model chatt --provider hostd", `(?s)mean chat\?.*mean hosted\?`)
	expectOutput(t, "keys limit bob --region locall", `mean local\?`)
	expectOutput(t, "keys list", `LIMITS +PROVIDERS +SOURCE\nalice .* all +normal +none +hosted +changed by local\n`)
	for line, want := range map[string]string{
		"drain ": "local\n:4", "pin m ": "local\n:4", "retire region l": "local\n:4", "drain local ": ":0",
		"keys revoke ": "alice\nbob\ncarol\n:4", "usage --key b": "bob\n:4", "keys create ": ":0",
		"routes set a b m": "m\n:4", "keys limit bob --model chat,m": "chat,m\n:4",
	} {
		if _, out, _ := rhumb(t, strings.Split("__complete "+line, " ")...); out != want+"\n" {
			t.Errorf("%q completes to %q", line, out)
		}
	}
}

func TestCompletionIsSilentWithoutAnAnswer(t *testing.T) {
	replaceDuring(t, &completionTimeout, 10*time.Millisecond)
	stalled := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer stalled.Close()
	for _, name := range []string{"--region", "--model", "--key"} {
		code, out, errs := rhumb(t, "__complete", "requests", "--admin", stalled.URL, name, "")
		if code != exitOK || out != ":4\n" || !strings.HasPrefix(errs, "Completion ended") {
			t.Errorf("%s: exit %d, %q, %q", name, code, out, errs)
		}
	}
}

func TestAFleetWithoutKeysHasAnEmptyList(t *testing.T) {
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") }))
	defer daemon.Close()
	mustRun(t, "[]", "keys", "list", "--admin", daemon.URL, "-o", "json")
}
