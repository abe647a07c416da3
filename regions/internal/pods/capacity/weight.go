package capacity

// weight returns [Size.Weight] for a pod, given the weight of its stated or guessed maximum and the requests that fit now.
//
// How many requests fit in a pod's memory depends on the ones that it happens to hold, so equal pods differ in that. Gauges
// make a pod count as smaller only if it stops starting requests at half of what another pod has run, or sooner.
func (e *Estimator) weight(g Given, ofMaximum, fits int) int {
	if g.Silent { // the pod may have stalled
		return min(ofMaximum, fits)
	}
	weight := e.Refusals.Slots(ofMaximum)
	ownGuess := 2 * e.mostReported
	if e.proof.Full && ownGuess > 0 && 2*ownGuess <= g.Guess {
		return min(weight, ownGuess)
	}
	return weight
}
