package guard

import "time"

// Limits on requests that an HTTP/2 connection cancels early. A request that is reset immediately costs its
// sender two frames but makes work for a pod (CVE-2023-44487; CVE-2025-8671 for server-sent resets). net/http
// bounds their concurrency, not their rate.
const (
	// cancelEarly is the age below which a canceled request counts. An older one has held one of the connection's
	// streams as long as many a completed request does, so the stream limit bounds their rate. Timeouts and
	// abandoned code completions are of that kind.
	cancelEarly = 100 * time.Millisecond
	cancelBurst = 1000.0 // cancellations allowed at once: all streams of a connection, by default
	cancelRate  = 100.0  // cancellations allowed per second
)

// countCancel counts a canceled request that began at the given time, and closes the connection if it exceeds
// the limit. A peer region's connection is exempt: it carries many clients, whom that region has limited.
func (g *Guard) countCancel(c *conn, began time.Time) {
	now := g.now()
	if now.Sub(began) >= cancelEarly || !c.client.IsValid() || c.isPeer() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.gone {
		return
	}
	c.cancels = leakAndAdd(c.cancels, max(0, now.Sub(c.since)))
	c.since = now
	if c.cancels > cancelBurst {
		g.log.Debug("closed client connection", "client", c.client, "reason", "too many canceled requests")
		g.closeLocked(c, tooManyResets)
	}
}

// leakAndAdd returns the bucket's level after leaking for the given time and adding one request.
func leakAndAdd(debt float64, after time.Duration) float64 {
	return max(0, debt-cancelRate*after.Seconds()) + 1
}
