package repocheck

import (
	"strings"
	"testing"
)

// wants checks that there is one violation per substring, in any order.
func wants(t *testing.T, got []string, parts ...string) {
	t.Helper()
	if len(got) != len(parts) {
		t.Errorf("%d violations, want %d:\n%s", len(got), len(parts), strings.Join(got, "\n"))
	}
	all := strings.Join(got, "\n")
	for _, part := range parts {
		if !strings.Contains(all, part) {
			t.Errorf("no %q in:\n%s", part, all)
		}
	}
}

func parse(t *testing.T, name, text string) Source {
	t.Helper()
	s, err := ParseSource(name, []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestCheckImports(t *testing.T) {
	const m = Module + "/"
	for _, test := range []struct{ from, imported, rule string }{
		{"internal/core", "net/netip", ""},
		{"internal/core", "golang.org/x/sync/errgroup", "only the standard library"},
		{"internal/core", m + "internal/formats/peek", "only the standard library"},
		{"director", "net/http", "no I/O"},
		{"director/node", "net/http", ""},
		{"regions/proxy/resume", "net/http", ""},
		{"regions/proxy/resume", "os", "no I/O"},
		{"dnsserver", "github.com/miekg/dns", ""},
		{"dnsserver", m + "dnsserver/rrl", ""},
		{"dnsserver/internal/new", m + "internal/core", "only those before it"},
		{"gossip/wire", m + "director/geo", "only those before it"},
		{"regions/agent", m + "director/node", "the director's daemon"},
		{"director/node/answers", m + "regions/agent", "only those before it"},
		{"regions/agent", m + "director/nodes", ""},
		{"docs/tool", m + "internal/core", "not in the list"},
		{"internal/models/roster", m + "gossip/wire", "only those before it"},
		{"regions/pool", m + "simulations", "only those before it"},
		{"cmd/internal/install/home", "github.com/spf13/cobra", "command line"},
		{"cmd/internal/access", "github.com/spf13/pflag", "command line"},
		{"cmd/rhumb", "github.com/spf13/cobra", ""},
		{"cmd/rhumb", m + "simulations/demo/live", ""},
		{"simulations/demo/live", m + "simulations", ""},
		{"gossip", m + "internal/core", ""},
		{"gossip/wire", m + "regions/gateway", "only those before it"},
		{"internal/billing/usage", m + "regions/pool", "only those before it"},
		{"regions/gateway", m + "internal/billing/usage", ""},
	} {
		got := strings.Join(CheckImports([]Package{{ImportPath: m + test.from, Imports: []string{test.imported}}}), "\n")
		if (got == "") != (test.rule == "") || !strings.Contains(got, test.rule) {
			t.Errorf("%s imports %s: got %q, want %q", test.from, test.imported, got, test.rule)
		}
	}
}

func TestCheckDocs(t *testing.T) {
	wants(t, CheckDocs([]Package{
		{ImportPath: Module + "/a", Doc: "Package a is.", GoFiles: []string{"a.go"}},
		{ImportPath: Module + "/b", GoFiles: []string{"b.go"}},
		{ImportPath: Module + "/c", XTestGoFiles: []string{"c_test.go"}},
	}), "b: has no package comment")
}

func TestCheckGoroutines(t *testing.T) {
	const leak = "package a\n\nimport \"go.uber.org/goleak\"\n\nfunc TestMain(m *testing.M) { goleak.VerifyTestMain(m) }\n"
	sources := []Source{
		parse(t, "dnsserver/a.go", "package a\n\nfunc f() { go f() }\n"),
		parse(t, "dnsserver/a_test.go", leak),
		parse(t, "gossip/a.go", "package a\n\nfunc f() { group.Go(f) }\n"),
		parse(t, "gossip/a_test.go", "package a\n\nfunc f() { go f() }\n"),
		parse(t, "director/a.go", "package a\n\nfunc f() { go f() }\n"),
		parse(t, "director/a_test.go", leak),
		parse(t, "regions/a.go", "package a\n\nfunc f() { f() }\n"),
	}
	wants(t, CheckGoroutines(sources), "gossip/a.go:3:12: starts a goroutine, but", "director/a.go:3:12: starts a goroutine in a pure package")
}

func TestCheckMetrics(t *testing.T) {
	const head = "package a\n\nvar name string\n\nfunc f() {\n"
	sources := []Source{
		parse(t, "a/metrics.go", head+`
			vec := func(name, help string, labels ...string) *prometheus.CounterVec {
				return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
			}
			vec("rhumb_good_total", "Good.")
			vec("rhumb_bad_count", "No _total.")
			vec("other_total", "No prefix.")
			vec("rhumb_helpless_total", "")
			prometheus.NewGauge(prometheus.GaugeOpts{Name: "rhumb_age_milliseconds", Help: "Wrong unit."})
			prometheus.NewHistogram(prometheus.HistogramOpts{Name: "rhumb_wait_seconds", Help: "Good."})
			prometheus.NewGauge(prometheus.GaugeOpts{Name: "rhumb_" + "pods", Help: "Good."})
			prometheus.NewDesc("rhumb_regions_total", "Good.", nil, nil)
			prometheus.NewDesc("rhumbRegions", "Camel.", nil, nil)
			prometheus.NewGauge(prometheus.GaugeOpts{Name: other, Help: "Not a literal."})
			collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})
		}`),
		parse(t, "a/a.go", head+`prometheus.NewGauge(prometheus.GaugeOpts{Name: "rhumb_elsewhere", Help: "Misplaced."})
		}`),
		parse(t, "a/a_test.go", head+`prometheus.NewGauge(prometheus.GaugeOpts{Name: "anything"}) }`),
	}
	wants(t, CheckMetrics(sources),
		"metric rhumb_bad_count: counter metrics should have",
		"metric rhumb_bad_count: non-histogram and non-summary metrics should not have",
		"metric other_total does not begin with rhumb_",
		"metric rhumb_helpless_total: no help text",
		"metric rhumb_age_milliseconds: use base unit",
		"metric rhumbRegions does not begin with rhumb_",
		"metric rhumbRegions: metric names should be written in 'snake_case'",
		"the metric's name is not in the source",
		"declares rhumb_elsewhere; move it to metrics.go")
	if n := len(sources[0].Metrics()); n != 9 {
		t.Errorf("read %d metrics of metrics.go, want 9: %v", n, sources[0].Metrics())
	}
}

func TestMetricLabels(t *testing.T) {
	source := parse(t, "a/metrics.go", `package a
func vec(name, help string, labels ...string) { New(prometheus.CounterOpts{Name: name, Help: help}, labels) }
func f() {
	shared := []string{"pod", "model"}
	vec("a_total", "A.", "result")
	factory.NewHistogramVec(prometheus.HistogramOpts{Name: "b"}, []string{"region"})
	prometheus.NewDesc("c", "C.", shared, nil)
}`)
	var got []string
	for _, m := range source.Metrics() {
		got = append(got, m.Type()+" "+strings.Join(m.Labels, ","))
	}
	wants(t, got, "counter result", "histogram region", "gauge pod,model")
}

func TestCheckMentions(t *testing.T) {
	sources := []Source{parse(t, "a/metrics.go", `package a
		var x = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "rhumb_wait_seconds", Help: "Good."})
		var y = prometheus.NewCounter(prometheus.CounterOpts{Name: "rhumb_good_total", Help: "Good."})`)}
	text := "expr: rate(rhumb_good_total[5m]) > rhumb_wait_seconds_sum\nexpr: rhumb_good_total_bucket\nexpr: sum(rhumb_gone)"
	wants(t, CheckMentions("b.yaml", []byte(text), sources), "b.yaml:2: there is no metric rhumb_good_total_bucket", "b.yaml:3: there is no metric rhumb_gone")
}

func TestCheckWords(t *testing.T) {
	bad := []string{
		"see /wo" + "rk/main/x.go", "open \"/t" + "mp/x\"", "(/ho" + "me/joe/rhumb)",
		"GOPROXY=https://proxy.golang." + "org", "from pypi." + "org",
		"// TO" + "DO: later", "// XX" + "X", "fixes iss" + "ue #12", "as the Iss" + "ue 2 says",
		"/ro" + "ot/x", "/Use" + "rs/x", "docker." + "io/x", "FIX" + "ME", "HA" + "CK", "shared/des" + "ign",
		"As an " + "AI", "made by Anth" + "ropic", "Chat" + "GPT", "Co" + "pilot",
		"see design." + "md", "written by Cla" + "ude", "Co-Authored" + "-By: x", "this is AI-gener" + "ated",
	}
	for _, line := range bad {
		if got := CheckWords("a.md", []byte("fine\n"+line+"\n")); len(got) != 1 || !strings.HasPrefix(got[0], "a.md: line 2: ") {
			t.Errorf("%q: %v", line, got)
		}
		if got := CheckWords("x/go.sum", []byte(line)); got != nil {
			t.Errorf("a file of hashes: %v", got)
		}
		if got := CheckWords("x.gz", []byte("\x00"+line)); got != nil {
			t.Errorf("not a text: %v", got)
		}
	}
	good := "the /v2/work/items path\nhashicorp/memberlist#263\nthis issue\nto do it\n/etc/rhumb/fleet.pem\nAI inference\n$HOME/.config\nthe hackers\n"
	wants(t, CheckWords("a.md", []byte(good)))
}

func TestOnlyTheClientsPageNamesTheProduct(t *testing.T) {
	const product = "Cla" + "ude Code"
	for line, want := range map[string]int{"### " + product: 0, "| " + product + " |": 0, "cla" + "ude": 0, "Made with " + product: 1} {
		if got := CheckWords("docs/clients.md", []byte(line)); len(got) != want || len(CheckWords("a.md", []byte(line))) != 1 {
			t.Errorf("%q: %v", line, got)
		}
	}
}

func TestCheckLicences(t *testing.T) {
	wants(t, CheckLicences(map[string]map[string]string{
		"good":    {"LICENSE": "                Apache License\n          Version 2.0, January 2004"},
		"two":     {"LICENSE-MIT": "Permission is hereby granted, free of\ncharge, to", "LICENSE-BSD": "Redistribution and use in source\nand binary forms"},
		"copy":    {"COPYING": "GNU GENERAL PUBLIC LICENSE Version 3"},
		"mozilla": {"LICENSE": "Mozilla Public License, version 2.0 … the GNU General Public License, Version 2.0"},
		"none":    {},
		"unknown": {"LICENSE": "All rights reserved."},
		"mixed":   {"LICENSE": "cc0 1.0 universal", "LICENSE-2": "ask us"},
	}), `copy: COPYING is licensed under "GPL"`, "none: has no licence", `unknown: LICENSE is licensed under ""`, "mixed: LICENSE-2")
}

func TestAtLeast(t *testing.T) {
	tests := []struct {
		version, minimum string
		want             bool
	}{
		{"v0.7.0", "v0.7.0", true},
		{"v0.10.0", "v0.7.0", true},
		{"v1.0.0", "v0.7.9", true},
		{"v0.6.9", "v0.7.0", false},
		{"v0.7.1-0.20260101000000-abcdefabcdef", "v0.7.0", false},
	}
	for _, test := range tests {
		if got, err := AtLeast(test.version, test.minimum); got != test.want || err != nil {
			t.Errorf("%s at least %s: %v, %v", test.version, test.minimum, got, err)
		}
	}
	if _, err := AtLeast("newest", "v0.7.0"); err == nil {
		t.Error("\"newest\" was read as a version")
	}
}
