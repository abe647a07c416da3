package overview

import (
	"strings"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/trouble"
)

// Members returns a warning for each problem that a member reports about itself.
func Members(all []trouble.Member) (out []adminapi.Finding) {
	for _, m := range all {
		for _, f := range Reported(m.Report) {
			f.Title += " on " + m.Role + " " + m.Name
			f.Region = m.Region
			out = append(out, f)
		}
	}
	return out
}

// Reported returns a warning for each problem in one daemon's report.
func Reported(r trouble.Report) (out []adminapi.Finding) {
	for _, p := range r.Problems {
		kind := kindByName[p.Kind]
		if kind < outputFailing || kind > memberProblem {
			kind = memberProblem
		}
		out = append(out, kind.Finding(adminapi.Warning, p.Title, strings.TrimSpace(p.Cause+"\n"+p.Remedy)))
	}
	return out
}
