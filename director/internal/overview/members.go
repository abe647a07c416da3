package overview

import (
	"strings"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// Members returns a warning for each member that is too old, and for each problem that a member reports about itself.
// Those of billing are the fleet's, so each appears once.
func Members(all []diagnostics.Member) (out []adminapi.Finding) {
	var shared []diagnostics.Problem
	for _, m := range all {
		var own diagnostics.Report
		for _, p := range m.Problems {
			if p.Kind == diagnostics.Billing {
				shared = diagnostics.MergeBilling(shared, p)
			} else {
				own.Problems = append(own.Problems, p)
			}
		}
		if m.Version != "" && !m.Down && !m.IsSupported() {
			own.Problems = append(own.Problems, diagnostics.Problem{
				Title: "A release before " + diagnostics.PreviousRelease + " runs", Cause: "It may ignore keys, teams, prices and routes, so changes to them are refused.",
				Remedy: "Upgrade and restart it.",
			})
		}
		for _, f := range Reported(own) {
			f.Title += " on " + m.Role + " " + mark.Name(m.Name)
			f.Region = m.Region
			out = append(out, f)
		}
	}
	return append(out, Reported(diagnostics.Report{Problems: shared})...)
}

// Reported returns a warning for each problem in one daemon's report.
func Reported(r diagnostics.Report) (out []adminapi.Finding) {
	for _, p := range r.Problems {
		kind := kindByName[p.Kind]
		if kind < linkFailing || kind > memberProblem {
			kind = memberProblem
		}
		out = append(out, kind.Finding(adminapi.Warning, p.Title, strings.TrimSpace(p.Cause+"\n"+p.Remedy)))
	}
	return out
}
