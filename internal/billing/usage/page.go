package usage

// Page is the form in which release 0.4.0 and earlier stored an agent's totals.
type Page struct {
	// Ledger identifies the totals across the agent's restarts.
	Ledger string `json:"ledger"`
	// Run changed when the agent restarted, and Version increased with every change during a run.
	Run     string `json:"run,omitempty"`
	Version uint64 `json:"version,omitempty"`
	// Dropped is the latest day that was dropped early because there were too many rows.
	Dropped string `json:"dropped,omitempty"`
	Rows    []Row  `json:"rows"`
	More    bool   `json:"more,omitempty"` // false in every file
}
