package kube

import (
	"errors"

	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// explainMissing says why pods are missing, or returns "". left holds the reasons for ignoring endpoints.
func (r *run) explainMissing(left string) string {
	switch {
	case left != "":
		return left
	case !r.target.exists(len(r.slices)):
		return "it was not found; check its name and namespace"
	case r.hasHadPods: // its selector is right, and it may have been scaled to zero
		return ""
	default:
		return "it selects no pod with a usable address; compare its selector with the pods' labels, and check that they are scheduled"
	}
}

// setProblem shows a reason for missing pods in rhumb status, and logs it once. An empty one ends the problem.
func (r *run) setProblem(why string) {
	if why == r.problem {
		return
	}
	r.problem = why
	var cause error
	if why != "" {
		cause = errors.New(r.target.String() + ": " + why)
		r.Log().Warn("pods are missing", "why", cause)
	}
	diagnostics.Set(r.Log(), "missing pods of "+r.target.String(), diagnostics.Problem{
		Kind:   diagnostics.Discovery,
		Title:  "Cannot find pods",
		Remedy: "Correct it in Kubernetes, in agent.discovery or in the chart's value service. No restart is needed.",
	}, cause)
}
