package adminapi

// Verdicts is the response to GET /api/v1/verdicts. Agents serve the same format for their own pods.
type Verdicts struct {
	Pods []Pod `json:"pods"`
	// Warnings name the agents that were not read.
	Warnings []string `json:"warnings,omitempty"`
}

// Pod is the condition of one model on one pod. Requests are summed over the agents of its region.
type Pod struct {
	Region string `json:"region"`
	ID     string `json:"id"`
	Model  string `json:"model"`
	// Verdict is "serving", "full", "paused", "failing", "dead", or "no-model" for a pod that has not listed one. If
	// agents disagree, it is the worst of their verdicts.
	Verdict  string `json:"verdict"`
	Why      string `json:"why,omitempty"` // reason for the verdict
	Engine   string `json:"engine,omitempty"`
	Ranks    int    `json:"ranks,omitempty"` // data-parallel ranks among which Rhumb chooses
	InFlight int    `json:"in_flight"`
	Slots    int    `json:"slots"`
	// Unproven means that the pod has never been full, so that Slots is a guess. It has shown to run Proven requests at once.
	Unproven bool     `json:"unproven,omitempty"`
	Proven   int      `json:"proven_slots,omitempty"`
	KV       *float64 `json:"kv_cache,omitempty"` // KV cache utilization, 0 to 1
	Served   uint64   `json:"served"`
	Failed   uint64   `json:"failed"`
}
