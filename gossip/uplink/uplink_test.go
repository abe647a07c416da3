package uplink

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func authority(t *testing.T) *fleet.Authority {
	t.Helper()
	a, err := fleet.NewAuthority("test", time.Now(), 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// end is one member's hub and its recorded callbacks.
type end struct {
	*Hub
	mu     sync.Mutex
	events []string
}

func (e *end) record(s string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.events = append(e.events, s)
}

// takeEvents waits for the bubble to idle and returns the events since the last call.
func (e *end) takeEvents() string {
	synctest.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	all := ""
	for _, s := range e.events {
		all += s + ";"
	}
	e.events = nil
	return all
}

func newEnd(t *testing.T, a, trusts *fleet.Authority, role fleet.Role, certificate, name string) *end {
	t.Helper()
	r := fleet.Request{Role: role, Name: certificate}
	if role == fleet.RoleRegion {
		at, err := core.ParseEndpoint("http://192.0.2.1")
		if err != nil {
			t.Fatal(err)
		}
		r.Grant.Endpoints = []core.Endpoint{at}
	}
	id, err := a.Issue(r, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	e := &end{}
	e.Hub = New(Options{
		Name: name, Identity: func() *fleet.Identity { return id }, Roots: fleet.NewRoots(trusts), Now: time.Now, Log: slog.New(slog.DiscardHandler),
		Opened: func(p Peer) { e.record("+" + p.Name) }, Closed: func(name string) { e.record("-" + name) }, Take: func(m []byte) { e.record(string(m)) },
	})
	return e
}

// pipe returns a dialer backed by net.Pipe.
func pipe(t *testing.T, accept func(net.Conn), wg *sync.WaitGroup, cut func() bool) Dialer {
	t.Helper()
	return func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		wg.Go(func() { accept(far) })
		return &cuttableConn{Conn: near, cut: cut}, nil
	}
}

// cuttableConn loses what is written to it while it is cut.
type cuttableConn struct {
	net.Conn
	cut func() bool
}

func (w *cuttableConn) Write(b []byte) (int, error) {
	if w.cut() {
		return len(b), nil
	}
	return w.Conn.Write(b)
}

// Messages flow both ways and coalesce by key. A silent link is replaced.
func TestStreamOverTime(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		a := authority(t)
		d, eu := newEnd(t, a, a, fleet.RoleDirector, "ns1", "ns1"), newEnd(t, a, a, fleet.RoleRegion, "eu", "eu/a")
		var wg sync.WaitGroup
		var cut atomic.Bool
		ctx, cancel := context.WithCancel(t.Context())
		wg.Go(func() { eu.Keep(ctx, "ns1:7946", pipe(t, d.Accept, &wg, cut.Load)) })
		if got, want := d.takeEvents()+eu.takeEvents(), "+eu/a;+ns1;"; got != want {
			t.Fatalf("%q, want %q", got, want)
		}
		if !eu.Put("ns1", "status", []byte("well")) || !d.Put("eu/a", "row", []byte("go there")) || d.Put("eu/b", "row", nil) {
			t.Error("unexpected set of linked members")
		}
		if got, want := d.takeEvents()+eu.takeEvents(), "well;go there;"; got != want {
			t.Errorf("%q, want %q", got, want)
		}
		time.Sleep(time.Minute) //nolint:forbidigo // virtual time
		if got := d.takeEvents() + eu.takeEvents(); got != "" {
			t.Errorf("in a minute without news: %q", got)
		}
		cut.Store(true)
		time.Sleep(idleTimeout + time.Second) //nolint:forbidigo // virtual time
		if got, want := d.takeEvents(), "-eu/a;"; got != want {
			t.Errorf("the director notes %q of an agent that is cut off, want %q", got, want)
		}
		cut.Store(false)
		time.Sleep(handshakeTimeout + 2*maxBackoff) //nolint:forbidigo // virtual time
		if got, want := d.takeEvents(), "+eu/a;"; got != want {
			t.Errorf("after the cut the director notes %q, want %q", got, want)
		}
		cancel()
		wg.Wait()
	})
}

// A linked agent dials back on every request. Unlinked agents and unsolicited dial-backs fail.
func TestCall(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		a := authority(t)
		d, eu := newEnd(t, a, a, fleet.RoleDirector, "ns1", "ns1"), newEnd(t, a, a, fleet.RoleRegion, "eu", "eu/a")
		var served error
		eu.opts.Serve = func(c net.Conn) {
			_, served = c.Write([]byte("here"))
			_ = c.Close()
		}
		var wg sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		dial := pipe(t, d.Accept, &wg, func() bool { return false })
		wg.Go(func() { eu.Keep(ctx, "ns1:7946", dial) })
		synctest.Wait()
		for range 3 {
			c, err := d.Call(ctx, "eu/a")
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(c); err != nil || string(got) != "here" {
				t.Errorf("%q, %v", got, err)
			}
			_ = c.Close()
		}
		if _, err := d.Call(ctx, "eu/b"); !errors.Is(err, errNoLink) {
			t.Errorf("one that is not linked: %v", err)
		}
		if err := eu.dialBack(ctx, netip.AddrPort{}, dial); err != nil || served == nil {
			t.Errorf("accepted an unsolicited dial-back (%v)", err)
		}
		if got, want := d.takeEvents()+eu.takeEvents(), "+eu/a;+ns1;"; got != want {
			t.Errorf("%q, want %q", got, want)
		}
		cancel()
		wg.Wait()
	})
}

func TestSimultaneousCallsAreAllAnswered(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		a := authority(t)
		d, eu := newEnd(t, a, a, fleet.RoleDirector, "ns1", "ns1"), newEnd(t, a, a, fleet.RoleRegion, "eu", "eu/a")
		eu.opts.Serve = func(c net.Conn) {
			<-time.After(time.Millisecond) // all requests arrive meanwhile
			_, _ = io.Copy(io.Discard, c)
			_ = c.Close()
		}
		var running, calls sync.WaitGroup
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		dial := pipe(t, d.Accept, &running, func() bool { return false })
		running.Go(func() { eu.Keep(ctx, "ns1:7946", dial) })
		synctest.Wait()
		for range 5 {
			calls.Go(func() {
				c, err := d.Call(ctx, "eu/a")
				if err != nil {
					t.Error(err)
					return
				}
				_ = c.Close()
			})
		}
		calls.Wait()
		cancel()
		running.Wait()
	})
}

// A link requires a region certificate that covers the agent's name, and a director at the
// other end.
func TestLinkAuthentication(t *testing.T) {
	type member struct {
		stranger          bool
		role              fleet.Role
		certificate, name string
	}
	ns1, eu := member{false, fleet.RoleDirector, "ns1", "ns1"}, member{false, fleet.RoleRegion, "eu", "eu/a"}
	for name, x := range map[string]struct {
		director, agent member
		in              bool
	}{
		"as it should be":             {ns1, eu, true},
		"under another region's name": {ns1, member{false, fleet.RoleRegion, "eu", "us/a"}, false},
		"a director":                  {ns1, member{false, fleet.RoleDirector, "ns2", "ns2"}, false},
		"an operator":                 {ns1, member{false, fleet.RoleOperator, "eu", "eu"}, false},
		"of another fleet":            {ns1, member{true, fleet.RoleRegion, "eu", "eu/a"}, false},
		"to another region":           {member{false, fleet.RoleRegion, "us", "us"}, eu, false},
		"to another fleet's director": {member{true, fleet.RoleDirector, "ns1", "ns1"}, eu, false},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			a := authority(t)
			made := func(m member) *end {
				by := a
				if m.stranger {
					by = authority(t)
				}
				return newEnd(t, by, a, m.role, m.certificate, m.name)
			}
			d, e := made(x.director), made(x.agent)
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			wg.Go(func() { _ = e.open(ctx, "ns1:7946", pipe(t, d.Accept, &wg, func() bool { return false })) })
			if got := d.takeEvents() != ""; got != x.in {
				t.Errorf("%s: let in is %v", name, got)
			}
			cancel()
			wg.Wait()
		})
	}
}

func TestOnlyTheFleetsDirectorsCanQueryADirector(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		a := authority(t)
		for caller, want := range map[*end]bool{
			newEnd(t, a, a, fleet.RoleDirector, "ns2", "ns2"):            true,
			newEnd(t, authority(t), a, fleet.RoleDirector, "ns3", "ns3"): false,
			newEnd(t, a, a, fleet.RoleRegion, "eu", "eu/a"):              false,
			newEnd(t, a, a, fleet.RoleOperator, "operator", "operator"):  false,
		} {
			d := newEnd(t, a, a, fleet.RoleDirector, "ns1", "ns1")
			d.opts.Serve = func(conn net.Conn) {
				d.record("served")
				_ = conn.Close()
			}
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			wg.Go(func() { _ = caller.open(ctx, "ns1:7946", pipe(t, d.Accept, &wg, func() bool { return false })) })
			if got := d.takeEvents() == "served;"; got != want {
				t.Errorf("%s: served is %v", caller.opts.Name, got)
			}
			cancel()
			wg.Wait()
		}
	})
}

// TestDuplicateDirectorSharesStream opens no second stream.
func TestDuplicateDirectorSharesStream(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		a := authority(t)
		d, eu := newEnd(t, a, a, fleet.RoleDirector, "ns1", "ns1"), newEnd(t, a, a, fleet.RoleRegion, "eu", "eu/a")
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		dial := pipe(t, d.Accept, &wg, func() bool { return false })
		wg.Go(func() { _ = eu.open(ctx, "ns1:7946", dial) })
		synctest.Wait()
		if err := eu.open(ctx, "ns.example.com:7946", dial); !errors.Is(err, errLinked) {
			t.Errorf("a second stream: %v", err)
		}
		if got, want := d.takeEvents(), "+eu/a;"; got != want {
			t.Errorf("%q, want %q", got, want)
		}
		cancel()
		wg.Wait()
	})
}

// FuzzFrame checks the frame size limit and round-trip encoding.
func FuzzFrame(f *testing.F) {
	f.Add([]byte{0, 0, 0, 2, 'h', 'i'})
	f.Add([]byte{255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, b []byte) {
		const limit = 1000
		m, err := readFrame(bytes.NewReader(b), limit)
		if err != nil {
			return
		}
		var again bytes.Buffer
		if err := writeFrame(&again, m); err != nil || len(m) > limit || !bytes.HasPrefix(b, again.Bytes()) {
			t.Errorf("%x is read as %x", b, m)
		}
	})
}

// An agent links to a restarted director within half a second, and backs off if the director stays away.
func TestLinkAfterRestart(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		a := authority(t)
		d, eu := newEnd(t, a, a, fleet.RoleDirector, "ns1", "ns1"), newEnd(t, a, a, fleet.RoleRegion, "eu", "eu/a")
		var wg sync.WaitGroup
		var down atomic.Bool
		var refused atomic.Int64
		connect := pipe(t, d.Accept, &wg, down.Load)
		ctx, cancel := context.WithCancel(t.Context())
		wg.Go(func() {
			eu.Keep(ctx, "ns1:7946", func(ctx context.Context, address string) (net.Conn, error) {
				if down.Load() {
					refused.Add(1)
					return nil, errors.New("connection refused")
				}
				return connect(ctx, address)
			})
		})
		<-time.After(time.Minute)
		down.Store(true)
		<-time.After(time.Minute)
		d.takeEvents()
		down.Store(false)
		<-time.After(500 * time.Millisecond)
		if got, want := d.takeEvents(), "+eu/a;"; got != want {
			t.Errorf("after its restart the director notes %q, want %q", got, want)
		}
		down.Store(true)
		<-time.After(restartWindow + time.Minute)
		refused.Store(0)
		<-time.After(4 * maxBackoff)
		if n := refused.Load(); n > 4 {
			t.Errorf("%d attempts in %v to reach a director that is long gone", n, 4*maxBackoff)
		}
		cancel()
		wg.Wait()
	})
}

// However long a partition lasts, the agent links soon enough to learn of a revoked key within 5 s.
func TestLinkAfterLongPartition(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const dialTimeout, longestGap = 2 * time.Second, 3 * time.Second
		a := authority(t)
		eu := newEnd(t, a, a, fleet.RoleRegion, "eu", "eu/a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		last := time.Now()
		eu.Keep(ctx, "ns1:7946", func(context.Context, string) (net.Conn, error) {
			if gap := time.Since(last); gap > longestGap {
				t.Fatalf("%v between two attempts", gap)
			}
			last = time.Now()
			<-time.After(dialTimeout)
			return nil, errors.New("i/o timeout")
		})
	})
}
