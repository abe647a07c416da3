package quota

const (
	// firstOutputEstimate is the output assumed for a key's requests until one of them has finished.
	firstOutputEstimate = 256

	// A request that does not limit its output is taken to have a limit of firstUnstatedLimit. Once such
	// requests have finished, the limit is twice their largest recent output, and at least minUnstatedLimit.
	firstUnstatedLimit, minUnstatedLimit = 4096, 1024

	// maxReservedOutput bounds the tokens that a choice reserves. Clients write huge values of max_tokens to mean "no
	// limit", and one such request would otherwise make its whole team wait.
	maxReservedOutput = 1 << 17

	// estimateDecay makes the estimate follow about the last 128 requests.
	estimateDecay = 1 - 1.0/128
)

// Size describes the tokens that a request can use. The zero value is a request that uses none.
type Size struct {
	// Input is an estimate of the input tokens.
	Input int64
	// Choices is the number of texts that the request generates, and Output is the most tokens in each. An
	// Output of zero means that the request states no limit.
	Choices, Output int64
	// Outranked is the number of priorities above the request's own that can use the same limit. The request leaves room
	// for each of them.
	Outranked int
}

// estimator predicts how many tokens a key's request in progress will use beyond its estimated input.
//
// It is a moving average over finished requests, weighted by their duration. A long request is more
// likely than a short one to be in progress at any given moment, so a plain average would be too low.
type estimator struct {
	tokens, weight float64
	largest        float64 // of the recent outputs without a stated limit; 0 if there were none
}

// observeUnstated records the output of a choice whose request stated no limit.
func (e *estimator) observeUnstated(output int64) {
	e.largest = max(e.largest*estimateDecay, float64(output), 1)
}

// maximum returns the most tokens that a request can use.
func (e *estimator) maximum(s Size) int64 {
	each := float64(min(s.Output, maxReservedOutput))
	switch {
	case s.Output > 0:
	case e.largest > 0:
		each = max(2*e.largest, minUnstatedLimit)
	default:
		each = firstUnstatedLimit
	}
	return int64(min(float64(s.Input)+float64(s.Choices)*each, maxRequest))
}

// maxRequest bounds the maximum of one request, so that the sum of all maxima cannot overflow.
const maxRequest = 1 << 40

// observe records a request that took the given time and used extra tokens beyond its estimated input.
func (e *estimator) observe(extra int64, took millis) {
	weight := float64(took + 1)
	e.tokens = e.tokens*estimateDecay + float64(extra)*weight
	e.weight = e.weight*estimateDecay + weight
}

// total returns the tokens expected of n requests whose prompt estimates add up to prompts.
func (e *estimator) total(n, prompts int64) int64 {
	each := float64(firstOutputEstimate)
	if e.weight > 0 {
		each = e.tokens / e.weight
	}
	return int64(min(max(float64(prompts)+float64(n)*each, 0), MaxCount))
}
