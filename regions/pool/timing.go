package pool

import "time"

const (
	// TickEvery is the minimum interval between ticks. Slow start needs no finer resolution.
	TickEvery = 100 * time.Millisecond

	// maxTick is the most time that one tick adds to a pod's silence. A longer gap between ticks means that this process
	// was paused, and so could not have read the pod's output.
	maxTick = 500 * time.Millisecond

	// ShareEvery is the interval at which an agent sends changing [Pool.Loads] to the other agents of its region.
	// With ten busy agents, each sends each peer 20 packets of 1 KB per second (1.8 MB/s in total) and verifies
	// 180 signatures per second (1% of a core). A longer interval costs accuracy: until the next report, an
	// agent does not see its peers' new requests and may overfill a pod.
	ShareEvery = 50 * time.Millisecond
)
