package drillverdict

import (
	"bytes"
	"flag"
	"html"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

var pageFile = flag.String("page", "", "write a page with awkward names to this file, to look at it")

// example returns an answer with every part. Its failing model has the given name.
func example(name string) *Answer {
	a := &Answer{
		Verdict: Survives, Event: "the loss of eu", Fleet: name, Method: "Simulated.",
		SingleCopies: []SingleCopy{
			{Name: "lone", What: "the model lone", Model: "lone", Region: "ap", Accepted: true},
			{Name: "legal", What: "the adapter legal of " + name, Model: name, Region: "eu"},
			{Name: "tax", What: "the adapter tax", Model: name, Region: "eu"},
		},
		Advice:      []Advice{{Text: "Measure " + name + ".", Commands: []string{"rhumb drill load " + name}}},
		Differences: []string{"What if uses the present load of " + name},
		Assumptions: []string{"no pod of " + name + " starts"},
	}
	a.Add(Model{Name: "embed", Verdict: Survives, Pods: []Pods{{"eu", 3, 2, false}}})
	a.Add(Model{Name: "lone", Verdict: Accepted})
	a.Add(Model{Name: "code", Verdict: Unproven, Pods: []Pods{{"us", 1, 2, true}}}, "code was never full", "a shared doubt")
	a.Add(Model{Name: name, Verdict: Fails, CacheFill: 1.3, Pods: []Pods{{"eu", 4, 3, false}, {"us", 2, 4, false}, {"ap", 1, 2, false}}},
		"without eu, "+name+" is too slow", "a shared doubt", regionloss.OnlyIn(&requirements.Use{What: a.SingleCopies[1].What, Regions: []string{"eu"}}))
	return a
}

func markup(t *testing.T, a *Answer) string {
	t.Helper()
	page, err := a.HTML()
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// texts returns what a reader sees in each format, in lower case and without the marks of names.
func texts(t *testing.T, a *Answer) []string {
	t.Helper()
	page := html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(markup(t, a), ""))
	return []string{strings.ToLower(strings.ReplaceAll(a.String(), "`", "")), strings.ToLower(page)}
}

func checkOrder(t *testing.T, text string, parts ...string) {
	t.Helper()
	rest := text
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Fatalf("%q is missing or out of order in:\n%s", part, text)
		}
	}
}

func TestOrderOfParts(t *testing.T) {
	for _, text := range texts(t, example("chat")) {
		checkOrder(t, text,
			"the fleet does not survive the loss of eu",
			"single copy: only eu serves the adapter legal of chat, the adapter tax.", "accepted single copy:", "the model lone",
			"chat", "does not survive", "2 in us, 1 in ap; a copy outside eu", "chat is too slow",
			"code", "unproven", "1 in us (unproven)", "code was never full",
			"lone", "accepted risk", "none",
			"embed", "survives", "none", "it met every objective",
			"what to do", "rhumb drill load chat",
			"further reasons", "a shared doubt", "the present load", "4 (add 2)", "130% of the remaining caches", "no pod of chat starts")
		for _, reason := range []string{"the adapter legal", "is too slow", "never full", "a shared doubt"} {
			if n := strings.Count(text, reason); n != 1 {
				t.Errorf("%q occurs %d times in:\n%s", reason, n, text)
			}
		}
	}
}

func TestRowsHaveColorsAndSentences(t *testing.T) {
	checkOrder(t, markup(t, example("chat")),
		`<tr class="critical">`, "Without eu, chat is too slow.", `<tr class="warning">`, `1 in <code class="marked">us</code>`, "Code was never full.", `<tr class="neutral">`, `<tr class="good">`)
}

func TestUnknownNeedIsNotShownAsNone(t *testing.T) {
	for want, m := range map[string]Model{
		"not sized":       {Verdict: Fails, Pods: []Pods{{Present: 2}}},
		"none (unproven)": {Verdict: Unproven, Pods: []Pods{{Present: 2, Needed: 2}}},
	} {
		if got := new(Answer).podsToAdd(m); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAnswerWithoutModels(t *testing.T) {
	a := &Answer{Verdict: Unproven, Event: "without eu", Reasons: []string{"nothing was drained"}, Advice: []Advice{{Text: "Try again."}}}
	for _, text := range texts(t, a) {
		checkOrder(t, text, "it is unproven", "nothing was drained", "try again")
		if empty := regexp.MustCompile(`pods|load|further|differs|assumptions`).FindString(text); empty != "" {
			t.Errorf("there is an empty part %q in:\n%s", empty, text)
		}
	}
}

func TestNamesStayText(t *testing.T) {
	a := example("<img src=x onerror=alert(1)>\x1b[2J\r" + strings.Repeat("long", 25))
	if text := a.String(); strings.ContainsAny(text, "\x1b\r") {
		t.Errorf("control characters in %q", text)
	}
	opening, err := a.HTML()
	if err != nil {
		t.Fatal(err)
	}
	var page bytes.Buffer
	if err := report.HTMLAfter(&page, opening, nil); err != nil || strings.Contains(page.String(), "<img") || !strings.Contains(page.String(), "&lt;img") {
		t.Errorf("%v: %s", err, opening)
	}
	if *pageFile != "" {
		if err := os.WriteFile(*pageFile, page.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestMissed(t *testing.T) {
	r := &simulations.Result{Checks: []simulations.Check{
		{What: "65s-185s errors = 0", Held: true},
		{What: "65s-185s chat ttft_p99 < 3s", Model: "chat", Value: 7.21},
		{What: "65s-185s code error_share <= 0.001", Model: "code", Note: "no requests arrived"},
	}}
	for model, want := range map[string]string{
		"chat":  "`chat` misses its objective from 65 s to 185 s: the time in which 99% of responses begin was 7.21 s, and must be under 3 s",
		"code":  "`code` has not shown that from 65 s to 185 s, the share of failed requests is at most 0.1%: no requests arrived",
		"embed": "",
	} {
		if got := Missed(r, model); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
