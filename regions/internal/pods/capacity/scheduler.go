package capacity

// scheduler checks a Triton model's configuration against its queue. The configuration understates the useful
// concurrency if requests spend time elsewhere: on the network, in other versions, or in a backend's own threads.
//
// Each conclusion needs two reports in a row, because one may fall between two batches.
type scheduler struct {
	load, pending int  // in the previous report
	running       int  // requests outside the queue, when the pod was last busy
	starved       bool // the queue was empty although the pod was at its limit
}

// Pending records that Triton's queue had pending requests, of the load that the agents have on the pod.
func (e *Estimator) Pending(batch, load, pending int) {
	s := &e.scheduler
	running := min(load-pending, s.load-s.pending)
	switch {
	case pending > 0 && s.pending > 0:
		s.running, s.starved = running, false
	case pending == 0 && s.pending == 0 && running >= withNextBatch(max(batch, s.running)):
		s.running, s.starved = running, true
	}
	s.load, s.pending = load, pending
}
