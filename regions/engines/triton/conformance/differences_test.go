package conformance

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// reasons explains each intentional difference. README.md must quote every reason verbatim.
var reasons = []struct {
	cases *regexp.Regexp
	why   string
}{
	{
		regexp.MustCompile(`^ready: |^repository: ready after unload|^grpc: ModelReady, `),
		"A missing model returns 404 since triton-inference-server/core#502 (June 2026); earlier versions return 400 (false over gRPC)",
	},
	{
		regexp.MustCompile(`^memory: register$`),
		"Client shared memory is disabled by default since triton-inference-server/server#8721 (April 2026)",
	},
	{
		regexp.MustCompile(`^infer: header length is no number$`),
		"A non-numeric header length was treated as 0 until triton-inference-server/server#8794 (May 2026)",
	},
	{
		regexp.MustCompile(`^repository: unload, no JSON$`),
		"Only newer servers parse the body of an unload request",
	},
	{
		regexp.MustCompile(`^protocol: body of more than 64 MiB$`),
		"--http-max-input-size is newer than the real server",
	},
	{
		regexp.MustCompile(`^(infer|generate): cut JSON$`),
		"Messages and offsets of JSON syntax errors come from Go's parser",
	},
	{
		regexp.MustCompile(`^health: live by HEAD$`),
		"A real server sends an error body even for HEAD, which desynchronizes the connection",
	},
	{
		regexp.MustCompile(`^protocol: pipelined requests$`),
		"A real server answers the first of pipelined requests and drops the others",
	},
	{
		regexp.MustCompile(`^protocol: (HTTP/1\.0|no Host|malformed)`),
		"HTTP/1.0, a missing Host and malformed requests are answered by net/http",
	},
	{
		regexp.MustCompile(`^generate: load metrics asked for$|^counting: metrics|^metrics: families$`),
		"A server without a GPU and without TensorRT-LLM lacks their metrics; pinned and CPU memory are not simulated; the load duration is newer",
	},
	{
		regexp.MustCompile(`^overload: `),
		"A simulated coupled model responds like an ensemble even if it has a queue, which real ensembles lack",
	},
	{
		regexp.MustCompile(`^grpc: (health: Watch|unknown method)$`),
		"grpc-go names the unknown method in its error",
	},
}

// TestEveryDifferenceHasAReason checks that each difference has exactly one documented reason.
func TestEveryDifferenceHasAReason(t *testing.T) {
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	listed := readTranscripts(t, differences)
	for _, r := range reasons {
		if !strings.Contains(strings.Join(strings.Fields(string(page)), " "), r.why) {
			t.Errorf("README.md is missing the reason: %s", r.why)
		}
	}
	used := make(map[int]bool)
	for _, name := range listed.order {
		explained := 0
		for i, r := range reasons {
			if r.cases.MatchString(name) {
				used[i] = true
				explained++
			}
		}
		if explained != 1 {
			t.Errorf("%s has %d reasons, want 1", name, explained)
		}
	}
	for i, r := range reasons {
		if !used[i] {
			t.Errorf("reason matches no difference; remove it: %s", r.why)
		}
	}
}
