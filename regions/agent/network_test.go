package agent

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// inVirtualTime runs f with a fleet on an in-memory network, where the load on the machine cannot make a
// timeout expire. The agents have no admin listener. The test must not be parallel, because
// [virtualtime.Test] may change GOMAXPROCS.
func inVirtualTime(t *testing.T, f func(m *members)) {
	t.Helper()
	inFleetOfAge(t, 0, f)
}

func inFleetOfAge(t *testing.T, age time.Duration, f func(m *members)) {
	t.Helper()
	inFleetAt(t, time.Time{}, age, f)
}

// inFleetAt starts the fleet no earlier than the given virtual time.
func inFleetAt(t *testing.T, start time.Time, age time.Duration, f func(m *members)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		<-time.After(time.Until(start))
		// This cleanup runs last, and gives memberlist's goroutines time to exit.
		t.Cleanup(func() { <-time.After(time.Minute) })
		f(newMembersOfAge(t, &memoryNetwork{packets: gossiptest.NewNetwork(1)}, age))
	})
}

// memoryNetwork carries gossip and stream connections in memory. With a nil *memoryNetwork, listen
// and dial use real sockets.
type memoryNetwork struct {
	packets *gossiptest.Network
	streams memnet.Network
}

// listen opens a listener. In memory it ignores address and picks a free one.
func (n *memoryNetwork) listen(ctx context.Context, network, address string) (net.Listener, error) {
	if n == nil {
		return new(net.ListenConfig).Listen(ctx, network, address)
	}
	return n.streams.Listen(), nil
}

func (n *memoryNetwork) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if n == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return n.streams.Dial(ctx, network, address)
}
