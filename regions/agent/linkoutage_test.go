package agent

import (
	"net"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// linkOutage delays what gateways send to each other, as TCP does when their link is down for a while.
type linkOutage struct {
	silentUntil sync.Map // a time.Time by address
}

// begin takes the link to a region down. Data flows again with the first retransmission after it has returned.
func (o *linkOutage) begin(to *site, downFor, roundTrip time.Duration) (silence time.Duration) {
	for timeout := 200*time.Millisecond + roundTrip; silence < downFor; timeout *= 2 {
		silence += timeout
	}
	silence += roundTrip
	o.silentUntil.Store(to.Addrs()[0].String(), time.Now().Add(silence))
	return silence
}

func (o *linkOutage) affect(c net.Conn, address string) net.Conn { return delayedConn{c, o, address} }

type delayedConn struct {
	net.Conn
	outage  *linkOutage
	address string
}

func (c delayedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if until, ok := c.outage.silentUntil.Load(c.address); ok {
		<-time.After(time.Until(until.(time.Time)))
	}
	return n, err
}

func TestShortLinkOutageRestartsNoRequestThatHasNowhereElseToGo(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	for _, roundTrip := range []time.Duration{time.Millisecond, 130 * time.Millisecond} { // the latter gives the longest silence
		for _, form := range []bool{streamed, unstreamed} {
			withFaultyFleet(t, []int{1, 1}, func(g *faultyFleet) {
				g.emptyHome()
				g.expectServed(4, form, 11*time.Second, func() {
					<-time.After(1900 * time.Millisecond)
					g.outage.begin(g.peers[0], 4990*time.Millisecond, roundTrip)
					<-time.After(time.Second)
					g.peers[0].pods[0].ErrorRate(1000) // only the running requests can succeed
				})
			})
		}
	}
}

func TestRequestsLeaveASilentLinkIfTheyCan(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	for _, form := range []bool{streamed, unstreamed} {
		withFaultyFleet(t, []int{1, 1, 1}, func(g *faultyFleet) {
			g.emptyHome()
			var silence time.Duration
			g.expectServed(24, form, 6*time.Second, func() {
				g.loseBusyPeer(faultTokens*faultToken/10, func(s *site) {
					silence = g.outage.begin(s, 4990*time.Millisecond, 130*time.Millisecond)
				})
			})
			<-time.After(silence)
		})
	}
}
