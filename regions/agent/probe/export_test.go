package probe

import "time"

// Since returns when the pod entered its state, or zero before the first
// observation.
func (s State) Since() time.Time { return s.since }
