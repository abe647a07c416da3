package answer

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
)

const recordingRhumb = `#!/bin/sh
echo "$*" >> rhumb.log
case $2 in
create) test -n "$TOKEN" && echo "$TOKEN" ;;
-o) echo "$STATUS" ;;
esac
`

// loadTarget is a fleet for the load test. It serves two requests on each path, and then ends the client with an error.
type loadTarget struct {
	url    string
	mu     sync.Mutex
	bodies map[string][]string // by path
}

func newLoadTarget(t *testing.T) *loadTarget {
	t.Helper()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip(err)
	}
	target := &loadTarget{bodies: map[string][]string{}}
	server := httptest.NewServer(target)
	t.Cleanup(server.Close)
	target.url = server.URL
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("no_proxy", "*")
	t.Setenv("TOKEN", "secret")
	t.Setenv("LOAD_CLIENTS", "1")
	const status = `[{"id":"eu","addresses":[{"endpoint":"%s/eu"}]},{"id":"u $s","addresses":[{"endpoint":"%[1]s/us"}]},{"id":"local"}]`
	t.Setenv("STATUS", fmt.Sprintf(status, server.URL))
	if err := os.WriteFile("rhumb", []byte(recordingRhumb), 0o700); err != nil {
		t.Fatal(err)
	}
	return target
}

func (l *loadTarget) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Header.Get("Authorization") != "Bearer secret" || len(l.bodies[r.URL.Path]) == 2 {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	l.bodies[r.URL.Path] = append(l.bodies[r.URL.Path], string(body))
}

func (l *loadTarget) served(t *testing.T, path string) []string {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.bodies[path]) != 2 {
		t.Fatalf("%s got %d requests, want 2", path, len(l.bodies[path]))
	}
	return l.bodies[path]
}

// runLoadTest runs the script. It returns its output, and the arguments of each rhumb command.
func runLoadTest(t *testing.T, a Advice) (output, commands string, err error) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-c", strings.Join(a.Commands, "\n")).CombinedOutput()
	log, _ := os.ReadFile("rhumb.log")
	return string(out), string(log), err
}

func TestLoadTestSendsDistinctChatsWithALowKey(t *testing.T) {
	const model = `-it's "a" $(false) \n {} %s`
	target := newLoadTarget(t)
	out, commands, err := runLoadTest(t, HowToProveCached(model, []string{"eu", "u $s"}, 10, 7, 50, 1))
	if err != nil || !strings.Contains(out, "2 eu: served") || strings.Contains(out, "secret") {
		t.Fatal(err, out)
	}
	order := regexp.MustCompile(`^keys create (\S+) --priority low --expires \d+s\nstatus.*\ndrill export.*\nkeys revoke (\S+)\n$`)
	if ids := order.FindStringSubmatch(commands); ids == nil || ids[1] != ids[2] {
		t.Errorf("the commands were:\n%s", commands)
	}
	shape := regexp.MustCompile(`^( the){7} \w{8}( the){3}$`)
	seen := map[string]bool{}
	for _, body := range append(target.served(t, "/eu/v1/chat/completions"), target.served(t, "/us/v1/chat/completions")...) {
		var chat struct {
			Model     string
			MaxTokens int `json:"max_tokens"`
			Messages  [1]struct{ Content string }
		}
		if err := json.Unmarshal([]byte(body), &chat); err != nil {
			t.Fatal(err)
		}
		if chat.Model != model || chat.MaxTokens != 50 || !shape.MatchString(chat.Messages[0].Content) || seen[body] {
			t.Errorf("sent %s after %v", body, seen)
		}
		seen[body] = true
	}
}

func TestLoadTestTakesAnotherRequestAndGateway(t *testing.T) {
	const tensor, path = `{"inputs":[]}`, "/v2/models/resnet/infer"
	target := newLoadTarget(t)
	if err := os.WriteFile("request.json", []byte(tensor), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LOAD_BODY", "request.json")
	t.Setenv("LOAD_URL", target.url)
	t.Setenv("LOAD_PATH", path)
	if out, _, err := runLoadTest(t, HowToProve("resnet", []string{"local"}, 0, 0)); err != nil {
		t.Fatal(err, out)
	}
	if body := target.served(t, path)[0]; body != tensor {
		t.Errorf("sent %s", body)
	}
}

func TestLoadTestThatServedNothingFails(t *testing.T) {
	for name, c := range map[string]struct{ token, region, output, lastCommand string }{
		"no gateway":  {"secret", "local", "set LOAD_URL", "keys revoke"},
		"refused key": {"wrong", "eu", "eu: HTTP Error 401", "keys revoke"},
		"no key":      {"", "eu", "", "keys create"},
	} {
		t.Run(name, func(t *testing.T) {
			newLoadTarget(t)
			t.Setenv("TOKEN", c.token)
			out, commands, err := runLoadTest(t, HowToProve("chat", []string{c.region}, 1, 1))
			if err == nil || !strings.Contains(out, c.output) {
				t.Errorf("got %v: %s", err, out)
			}
			if strings.Contains(commands, "export") || !regexp.MustCompile(c.lastCommand+`.*\n$`).MatchString(commands) {
				t.Errorf("the commands were:\n%s", commands)
			}
		})
	}
}

func TestLoadTestEndsWhenEveryClientHasFailed(t *testing.T) {
	newLoadTarget(t)
	t.Setenv("TOKEN", "wrong")
	t.Setenv("LOAD_CLIENTS", "1000")
	if out, _, err := runLoadTest(t, HowToProve("chat", []string{"eu"}, 1, 1)); err == nil || !strings.Contains(out, "every client has failed") {
		t.Errorf("got %v: %s", err, out)
	}
}
