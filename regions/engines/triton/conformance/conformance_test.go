package conformance

import (
	"flag"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

var update = flag.Bool("update", false, "rewrite the recorded responses in testdata (review the diff afterwards)")

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// cases lists all cases in execution order. Some change state that later ones depend on.
var cases = slices.Concat(healthCases, metadataCases, configCases, inferCases, generateCases, streamCases, protocolCases,
	countingCases, grpcCases, loadCases, repositoryCases)

// normalizers mask values that depend on the version, the time or the machine.
var normalizers = []struct {
	shape *regexp.Regexp
	as    string
}{
	{regexp.MustCompile(`("name":"triton","version":)"[0-9.]+"`), `$1"VERSION"`},
	{regexp.MustCompile(`Content-Length: \d+`), `Content-Length: N`},
	{regexp.MustCompile(`"platform":"(python|vllm)"`), `"platform":"PLATFORM"`}, // a Python model stands in for vLLM
	{regexp.MustCompile(`"(ns|last_inference)":\d+`), `"$1":N`},
	{regexp.MustCompile(`405 (Method )?Not Allowed`), `405 Not Allowed`},           // the reason phrase is irrelevant
	{regexp.MustCompile(`\{"name":"engine","version":"1","state":"READY"\},`), ``}, // a step of the trt ensemble
	{regexp.MustCompile(`\{engine 1\} `), ``},
}

func normalize(text string) string {
	for _, n := range normalizers {
		text = n.shape.ReplaceAllString(text, n.as)
	}
	return text
}

// runCases runs all cases against tg and returns the normalized transcripts.
func runCases(t *testing.T, tg target) transcripts {
	a := transcripts{texts: make(map[string]string)}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) { a.add(c.name, normalize(c.run(t, tg))) })
	}
	return a
}

// TestConformance compares the simulator with a real server's recorded responses. Intentional
// differences are recorded in testdata/differences.txt and explained in README.md. With
// -triton, it also checks the recording against a live server.
func TestConformance(t *testing.T) {
	simulated := runCases(t, simulate(t, 30*time.Second))
	var version string
	if *tritonDir != "" {
		tg := launch(t, 30*time.Second)
		version = versionOf(t, tg)
		asked := runCases(t, tg)
		if *update {
			asked.write(t, realTranscripts)
		}
		compare(t, "a real Triton", readTranscripts(t, realTranscripts).texts, asked)
	}
	recorded := readTranscripts(t, realTranscripts)
	if *update {
		listed := transcripts{texts: make(map[string]string)}
		for _, name := range simulated.order {
			if simulated.texts[name] != recorded.texts[name] {
				listed.add(name, simulated.texts[name])
			}
		}
		listed.write(t, differences)
	}
	want := recorded.texts
	listed := readTranscripts(t, differences)
	for _, name := range listed.order {
		if want[name] == listed.texts[name] {
			t.Errorf("%s: matches real Triton; remove it from testdata/differences.txt", name)
		}
		want[name] = listed.texts[name]
	}
	compare(t, "the simulator", want, simulated)
	if *tritonDir != "" {
		t.Logf("%d conformance cases against real Triton %s and the simulator, %d differences listed", len(cases), version, len(listed.order))
	}
}

func versionOf(t *testing.T, tg target) string {
	t.Helper()
	var server struct{ Version string }
	decode(t, "http://"+tg.http+"/v2", &server)
	return server.Version
}

func compare(t *testing.T, who string, want map[string]string, got transcripts) {
	t.Helper()
	for _, name := range got.order {
		if want[name] != got.texts[name] {
			t.Errorf("%s differs from the recording in %q:\n%s", who, name, strings.TrimRight(diff(want[name], got.texts[name]), "\n"))
		}
	}
	for name := range want {
		if _, asked := got.texts[name]; !asked {
			t.Errorf("recorded case %q was not run against %s; use -update to remove it", name, who)
		}
	}
}
