package capacity

// scheduler checks the batch size in a Triton model's configuration against the length of Triton's queue. The configuration
// understates the useful concurrency if requests spend time outside the scheduler: on the network, in other versions of the
// model, or in a backend's own threads.
//
// Each conclusion needs two reports in a row, because a single report may fall between two batches.
type scheduler struct {
	load, pending int  // the pod's load and the length of its queue in the previous report
	running       int  // the requests outside the queue when the pod last had a queue or was at its limit
	starved       bool // the queue was empty although the pod was at its limit, so that limit is too low
}

// Pending records a report of Triton's queue, which shows whether the pod can use more requests than its configuration
// suggests. pending is the number of requests in that queue, load is the number that all agents have on the pod, and batch
// is the batch size in the model's configuration.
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
