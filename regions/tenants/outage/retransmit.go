package outage

import "time"

// replySlack is how long a reply may take beyond two round trips.
const replySlack = 50 * time.Millisecond

// Retransmissions describes TCP's attempts to deliver data that has not been acknowledged.
type Retransmissions struct {
	Count     uint8
	Timeout   time.Duration // from the latest to the next; it has doubled with each
	RoundTrip time.Duration
	// SinceSent and SinceReply are the ages of the latest attempt and of the peer's latest acknowledgment.
	SinceSent, SinceReply time.Duration
}

// Downtime returns for how long the link is known to have been down: from the first attempt to the last whose reply is
// overdue. The pause since then does not count, because nothing would show that the link has returned.
func (r Retransmissions) Downtime() time.Duration {
	if r.Count == 0 {
		return 0
	}
	// The latest acknowledgment is also old if the connection was idle, so the timeout shows when the data was first sent.
	untilLatest := min(r.Timeout-r.Timeout>>r.Count, r.SinceReply-r.SinceSent)
	if r.SinceSent < 2*r.RoundTrip+replySlack {
		untilLatest -= r.Timeout / 2
	}
	return max(0, untilLatest)
}
