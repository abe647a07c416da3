package capacity

// Running returns how many requests a pod of the given size runs at once, which [Size.Slots] overstates if it includes
// a waiting batch or a limit under test. If the slots are only a guess, it returns them and false.
func (e *Estimator) Running(g Given, size Size) (running int, known bool) {
	measured := e.throughput.knee(g.Batch)
	switch {
	case g.Configured > 0, g.Reported > 0:
		running = size.Slots
	case g.Gauged && g.Batch > 0:
		running = max(g.Batch, e.scheduler.running)
	case !g.Gauged && measured > 0:
		running = measured
	case e.Queue.Slots(Unlimited) < Unlimited:
		running = max(1, e.Guess()/2)
	default:
		return size.Slots, size.Found
	}
	return min(running, size.Slots), true
}
