package pool

// SlowPods returns the IDs of the pods that count as slow, in a row. Unlike [PodInfo.Why], it includes those that are not passed over.
func (p *Pool) SlowPods() (ids string) {
	for _, m := range p.models.inOrder() {
		for _, b := range m.backends {
			if b.pace.slowdown > 0 {
				ids += string(b.pod.id)
			}
		}
	}
	return ids
}
