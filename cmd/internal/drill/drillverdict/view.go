package drillverdict

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// view is an answer in the order and the words that both formats show.
type view struct {
	Headline, Byline string
	Look             look
	Copies           []notice
	Rows             []row
	Why              list // takes the place of the rows if there are no models
	Advice           []Advice
	Further          list
	Differences      list
	Tables           []table
	Assumptions      list
}

// look is how a verdict is shown. Tones and icons are the dashboard's.
type look struct {
	rank              int // lower ranks are listed first
	Label, Tone, Icon string
	reason            string // for a model that gives none
}

var looks = map[Verdict]look{
	Fails:    {0, "Does not survive", "critical", "M5.5 5.5l5 5M10.5 5.5l-5 5", "see the reasons below"},
	Unproven: {1, "Unproven", "warning", "M8 4.5v4M8 11.3v.2", "see the reasons below"},
	Accepted: {2, "Accepted risk", "neutral", "M8 7.5v4M8 4.5v.2", "it depends on one region, which you have accepted"},
	Survives: {3, "Survives", "good", "M5 8.2l2 2 4-4.4", "it met every objective"},
}

type notice struct {
	Look        look
	Label, Text string
}

type row struct {
	Look               look
	Model, Add, Reason string
}

type list struct {
	Title string
	Items []string
}

func (a *Answer) view() view {
	v := view{
		Headline:    a.Headline(),
		Byline:      strings.TrimSpace(fmt.Sprintf("%s, %s. %s", a.Fleet, a.Date.UTC().Format("2006-01-02 15:04 MST"), a.Method)),
		Look:        looks[a.Verdict],
		Copies:      notices(a.SingleCopies),
		Advice:      a.Advice,
		Differences: list{"How this differs from the dashboard's What if", a.Differences},
		Tables:      a.tables(),
		Assumptions: list{"Assumptions", a.Assumptions},
	}
	for _, m := range a.Models {
		l := looks[m.Verdict]
		v.Rows = append(v.Rows, row{l, m.Name, a.podsToAdd(m), cmp.Or(m.Reason, l.reason)})
	}
	slices.SortStableFunc(v.Rows, func(a, b row) int { return a.Look.rank - b.Look.rank })
	if rest := a.furtherReasons(); len(v.Rows) == 0 {
		v.Why = list{"Reasons", rest}
	} else {
		v.Further = list{"Further reasons", rest}
	}
	return v
}

// notices names every single copy, the accepted ones last. Those of a region share a notice, because it may have many adapters.
func notices(copies []SingleCopy) (out []notice) {
	for _, accepted := range []bool{false, true} {
		byRegion := map[string][]string{}
		for _, c := range copies {
			if c.Accepted == accepted {
				byRegion[c.Region] = append(byRegion[c.Region], c.What)
			}
		}
		for _, region := range slices.Sorted(maps.Keys(byRegion)) {
			n := notice{looks[Fails], "Single copy", "only " + mark.Name(region) + " serves " + strings.Join(byRegion[region], ", ")}
			if accepted {
				n.Look, n.Label = looks[Accepted], "Accepted single copy"
			}
			out = append(out, n)
		}
	}
	return out
}

// furtherReasons returns the reasons that no notice or row gives, each once.
func (a *Answer) furtherReasons() (rest []string) {
	shown := map[string]bool{}
	for _, c := range a.SingleCopies {
		shown[regionloss.OnlyIn(&requirements.Use{What: c.What, Regions: []string{c.Region}})] = true
	}
	for _, m := range a.Models {
		shown[m.Reason] = true
	}
	for _, reason := range a.Reasons {
		if !shown[reason] {
			rest = append(rest, reason)
		}
		shown[reason] = true
	}
	return rest
}

// podsToAdd says how many pods a model lacks, and where.
func (a *Answer) podsToAdd(m Model) string {
	var counts, parts []string
	doubt := ""
	for _, p := range m.Pods {
		if p.Needed <= p.Present {
			continue
		}
		counts = append(counts, fmt.Sprintf("%d in %s", p.Needed-p.Present, mark.Name(p.Region)))
		if p.Unproven {
			doubt = " (unproven)"
		}
	}
	if len(counts) > 0 {
		parts = append(parts, strings.Join(counts, ", ")+doubt)
	}
	for _, c := range a.SingleCopies {
		second := "a copy outside " + mark.Name(c.Region)
		if c.Model == m.Name && !c.Accepted && !slices.Contains(parts, second) {
			parts = append(parts, second)
		}
	}
	isSized := slices.ContainsFunc(m.Pods, func(p Pods) bool { return p.Needed > 0 })
	switch {
	case len(parts) > 0:
		return strings.Join(parts, "; ")
	case m.Verdict == Survives, m.Verdict == Accepted:
		return "none"
	case !isSized:
		return "not sized"
	case m.Verdict == Unproven:
		return "none (unproven)"
	default:
		return "none"
	}
}

// Sentence gives a reason its period and, if it begins with a plain word, its capital letter.
func (v view) Sentence(reason string) string {
	word, _, _ := strings.Cut(reason, " ")
	if word != "" && strings.Trim(word, "abcdefghijklmnopqrstuvwxyz") == "" {
		reason = strings.ToUpper(reason[:1]) + reason[1:]
	}
	return strings.TrimSuffix(reason, ".") + "."
}
