package drillverdict

import (
	_ "embed" // for the template
	"fmt"
	"html/template"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

//go:embed answer.html
var pageText string

// HTML formats the answer as the opening of a report, whose style sheet and script it relies on.
func (a *Answer) HTML() (template.HTML, error) {
	var b strings.Builder
	err := template.Must(template.New("answer").Funcs(template.FuncMap{"parts": mark.Split}).Parse(pageText)).Execute(&b, a.view())
	return template.HTML(b.String()), err // the template has escaped all text
}

// String formats the answer for a terminal.
func (a *Answer) String() string {
	v := a.view()
	var t terminal
	t.linef("%s.", v.Headline)
	for _, c := range v.Copies {
		t.linef("%s: %s.", c.Label, c.Text)
	}
	t.linef("%s", v.Byline)
	for _, r := range v.Rows {
		t.heading(fmt.Sprintf("%s: %s", r.Model, strings.ToUpper(r.Look.Label)))
		t.linef("  Pods to add: %s", r.Add)
		t.linef("  Reason: %s", r.Reason)
	}
	t.list(v.Why)
	t.advice(v.Advice)
	t.list(v.Further)
	t.list(v.Differences)
	for _, details := range v.Tables {
		t.table(details)
	}
	t.list(v.Assumptions)
	return t.String()
}

// terminal collects lines of text.
type terminal struct{ strings.Builder }

func (t *terminal) linef(format string, args ...any) {
	t.WriteString(printable(fmt.Sprintf(format, args...)) + "\n")
}

func (t *terminal) heading(title string) {
	t.WriteByte('\n')
	t.linef("%s", title)
}

func (t *terminal) list(l list) {
	if len(l.Items) > 0 {
		t.heading(l.Title)
	}
	for _, item := range l.Items {
		t.linef("  - %s", item)
	}
}

func (t *terminal) advice(all []Advice) {
	if len(all) > 0 {
		t.heading("What to do")
	}
	for _, advice := range all {
		t.linef("  - %s", advice.Text)
		for _, command := range advice.Commands {
			t.linef("      %s", command)
		}
	}
}

func (t *terminal) table(details table) {
	t.heading(details.Title)
	t.linef("  %s", details.Note)
	w := tabwriter.NewWriter(t, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\t%s\n", strings.ToUpper(strings.Join(details.Head, "\t")))
	for _, row := range details.Rows {
		for _, cell := range row {
			fmt.Fprint(w, "\t", printable(cell))
		}
		fmt.Fprintln(w)
	}
	_ = w.Flush() // a strings.Builder cannot fail
}

// printable replaces the characters that a terminal would act on by spaces.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}
