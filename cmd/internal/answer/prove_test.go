package answer

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// recordingTools replace the programs with which the load test reaches a fleet. It sends two requests to each region.
var recordingTools = map[string]string{
	"awk":  `seq 2`,
	"curl": `cat > $$.body; printf '%s\n' "$*" >> curl.log`,
	"rhumb": `echo "$*" >> rhumb.log
case $2 in
create) test -z "$REFUSE_KEY" && echo secret ;;
-o) echo '[{"id":"eu","addresses":[{"endpoint":"https://eu.test"}]},{"id":"u $s","addresses":[{"endpoint":"https://us.test"}]},{"id":"local"}]' ;;
esac`,
}

// runLoadTest runs the commands in a new working directory, and returns their output.
func runLoadTest(t *testing.T, a Advice) (string, error) {
	t.Helper()
	for _, tool := range []string{"sh", "jq", "timeout", "xargs"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range recordingTools {
		if err := os.WriteFile(name, []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", strings.Join(a.Commands, "\n")).CombinedOutput()
	return string(out), err
}

// recordedFiles returns the contents of the files that match a pattern, of which there must be so many.
func recordedFiles(t *testing.T, pattern string, want int) (contents []string) {
	t.Helper()
	files, _ := filepath.Glob(pattern)
	if len(files) != want {
		t.Fatalf("%d files match %s, want %d", len(files), pattern, want)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		contents = append(contents, string(data))
	}
	return contents
}

func TestLoadTestSendsDistinctChatsWithALowKey(t *testing.T) {
	const model = `it's "NONCE" $(false) \(1) {} %s`
	const prompt = 100_000 // too long for an argument
	if out, err := runLoadTest(t, HowToProve(model, []string{"eu", "u $s"}, prompt, 50)); err != nil {
		t.Fatal(err, out)
	}
	order := regexp.MustCompile(`^keys create (\S+) --priority low --expires \d+s\n(?:status.*\n)+keys revoke (\S+)\ndrill export`)
	commands := recordedFiles(t, "rhumb.log", 1)[0]
	if ids := order.FindStringSubmatch(commands); ids == nil || ids[1] != ids[2] {
		t.Errorf("the commands were:\n%s", commands)
	}
	requests := recordedFiles(t, "curl.log", 1)[0]
	for part, want := range map[string]int{"Bearer secret": 4, " https://eu.test/v1/chat/completions": 2, " https://us.test/v1/chat/completions": 2} {
		if strings.Count(requests, part) != want {
			t.Errorf("want %q %d times in:\n%s", part, want, requests)
		}
	}
	seen := map[string]bool{}
	for _, body := range recordedFiles(t, "*.body", 4) {
		var chat struct {
			Model     string
			MaxTokens int `json:"max_tokens"`
			Messages  [1]struct{ Content string }
		}
		if err := json.Unmarshal([]byte(body), &chat); err != nil {
			t.Fatal(err)
		}
		words := strings.Split(chat.Messages[0].Content, " the")
		if chat.Model != model || chat.MaxTokens != 50 || len(words) != 1+prompt || seen[words[0]] {
			t.Errorf("model %q, %d tokens, %d words from %q on, after %v", chat.Model, chat.MaxTokens, len(words), words[0], seen)
		}
		seen[words[0]] = true
	}
}

func TestLoadTestSharesTheCachedPartOfItsPrompts(t *testing.T) {
	if out, err := runLoadTest(t, HowToProveCached("chat", []string{"eu"}, 10, 7, 1, 2)); err != nil {
		t.Fatal(err, out)
	}
	bodies := recordedFiles(t, "*.body", 2)
	if !regexp.MustCompile(`"( the){7}[ \d]+( the){3}"`).MatchString(bodies[0]) || bodies[0] == bodies[1] {
		t.Errorf("sent %q", bodies)
	}
}

func TestLoadTestTakesAnotherRequestAndGateway(t *testing.T) {
	const tensor = `{"inputs":[]}` + "\n"
	file := filepath.Join(t.TempDir(), "my request.json")
	if err := os.WriteFile(file, []byte(tensor), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LOAD_BODY", file)
	t.Setenv("LOAD_URL", "https://own.test")
	t.Setenv("LOAD_PATH", "/v2/models/resnet/infer")
	if out, err := runLoadTest(t, HowToProve("resnet", []string{"local"}, 0, 0)); err != nil {
		t.Fatal(err, out)
	}
	requests := recordedFiles(t, "curl.log", 1)[0]
	if body := recordedFiles(t, "*.body", 2)[0]; body != tensor || !strings.Contains(requests, "https://own.test/v2/models/resnet/infer") {
		t.Errorf("sent %s with %s", body, requests)
	}
}

func TestLoadTestStopsWithoutAGateway(t *testing.T) {
	out, err := runLoadTest(t, HowToProve("chat", []string{"local"}, 1, 1))
	if err == nil || !strings.Contains(out, "set LOAD_URL") {
		t.Errorf("got %v: %s", err, out)
	}
	recordedFiles(t, "*.body", 0)
}

func TestLoadTestStopsWithoutALowKey(t *testing.T) {
	t.Setenv("REFUSE_KEY", "1")
	if out, err := runLoadTest(t, HowToProve("chat", []string{"eu"}, 1, 1)); err == nil {
		t.Errorf("it succeeded: %s", out)
	}
	recordedFiles(t, "*.body", 0)
}
