package daemon

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
)

func TestDirectorFollowsItsName(t *testing.T) {
	t.Setenv("RHUMB_HOME", t.TempDir())
	files := configtest.New(t, time.Now())
	files.Director("ns1", "ns1")
	const settings = `gossip: {advertise: "ns1.lb.test:7946", key_file: gossip.key}
fleet: {ca_file: fleet.pem, cert_file: ns1.pem, key_file: ns1.key}
zone: {name: inference.test, serial: 1, ns: [{name: ns1.lb.test}]}
director: {dns: {listen: ["127.0.0.1:5300"]}, state_file: director.state}
`
	file := files.Write("director.yaml", settings)

	// Each lookup takes one answer, so the test sets their order.
	answers, started := make(chan string, 1), make(chan string, 4)
	src := config.Source{LookUp: func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case answer := <-answers:
			a, err := netip.ParseAddr(answer)
			if err != nil {
				return nil, errors.New(answer)
			}
			return []netip.Addr{a}, nil
		}
	}}
	f := nameFollower{role: directorRole(), poll: time.Millisecond}
	f.role.start = func(o node.Options, _ *daemonEnv) (daemon[node.Options], error) {
		started <- o.Gossip.Advertise.Addr().String()
		o.Gossip.Transport = gossiptest.NewNetwork(1).Transport(o.Gossip.Advertise)
		o.Gossip.Bind, o.Gossip.Advertise = netip.AddrPort{}, netip.AddrPort{}
		o.Admin.Listen, o.DNS = "127.0.0.1:0", []string{"127.0.0.1:0"}
		return node.New(o)
	}
	answers <- "no such host"
	serve, err := f.prepare(io.Discard, file, src)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx) }()
	give := func(all ...string) {
		t.Helper()
		for _, answer := range all {
			select {
			case answers <- answer:
			case err := <-ended:
				t.Fatalf("the director has ended: %v", err)
			}
		}
	}
	startsAt := func(want string) {
		t.Helper()
		for {
			select {
			case answers <- want:
				continue
			case err := <-ended:
				t.Fatalf("the director has ended: %v", err)
			case got := <-started:
				if got != want {
					t.Fatalf("the director advertises %s, want %s", got, want)
				}
			}
			return
		}
	}
	const first, stray, second = "192.0.2.1", "192.0.2.2", "192.0.2.3"
	give("no such host", "127.0.0.1", "timeout")
	startsAt(first)
	give(stray, stray, first, "timeout", "timeout", "timeout", stray, first, first, first)

	files.Write("director.yaml", settings+"unknown: true\n") // with which it could not start again
	give(stray, stray, stray, stray, stray, first, first, first)
	files.Write("director.yaml", settings)

	startsAt(second)
	stop()
	if err := <-ended; err != nil || len(started) > 0 {
		t.Errorf("%v after %d further starts", err, len(started))
	}
}
