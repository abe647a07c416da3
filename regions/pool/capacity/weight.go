package capacity

// weight returns the pod's size relative to other pods, for balancing ([Size.Weight]). ofMaximum is the weight that the
// pod's stated or guessed maximum gives it, and fits is the number of requests that fit in the pod now.
//
// The number that fit in a pod's memory depends on the requests that the pod happens to hold, so it differs between equal
// pods, and lowers only the weight of a pod that has stopped sending output. Gauges make a pod count as smaller only if the
// pod is full at no more than half of the requests that another pod has run.
func (e *Estimator) weight(g Given, ofMaximum, fits int) int {
	if g.Silent { // the pod may have stalled
		return min(ofMaximum, fits)
	}
	weight := e.Refusals.Slots(ofMaximum)
	// The proof outlasts a restart of the pod or the agent. The gauges then show only the present load, and a pod that was
	// weighted by that load would get too few requests to show more.
	ownGuess := 2 * max(e.mostReported, e.proof.Running)
	if e.proof.Full && e.mostReported > 0 && 2*ownGuess <= g.Guess {
		return min(weight, ownGuess)
	}
	return weight
}
