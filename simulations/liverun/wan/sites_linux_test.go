package wan

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// needsRoot skips the test if namespaces cannot be created.
func needsRoot(t testing.TB) {
	t.Helper()
	slowtest.SkipShort(t, "it runs a network in real time")
	if os.Geteuid() != 0 {
		t.Skip("needs root, for network namespaces")
	}
	if _, err := os.Stat(tunPath); err != nil {
		t.Skipf("needs a TUN device: %v", err)
	}
}

// open runs a WAN with sites a, b and c until the test ends.
func open(t testing.TB, all link.Change, links ...Override) *WAN {
	t.Helper()
	needsRoot(t)
	o := DefaultOptions()
	o.Sites, o.All, o.Links = []Place{{Name: "a"}, {Name: "b"}, {Name: "c"}}, all, links
	if all.Delay == nil {
		o.All.Delay = ptr(time.Duration(0))
	}
	return openWith(t, o)
}

// openWith runs a WAN until the test ends.
func openWith(t testing.TB, o Options) *WAN {
	t.Helper()
	w, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := errors.Join(<-done, w.Close()); err != nil {
			t.Error(err)
		}
	})
	return w
}

// socket opens a UDP socket in a site.
func socket(t testing.TB, w *WAN, site string, at netip.Addr) *net.UDPConn {
	t.Helper()
	var c *net.UDPConn
	err := w.Do(site, func() (err error) {
		c, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(at, 0)))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil { // bounds a hang
		t.Fatal(err)
	}
	return c
}

func addrOf(c net.PacketConn) netip.AddrPort { return c.LocalAddr().(*net.UDPAddr).AddrPort() }

// echo echoes datagrams until the socket is closed.
func echo(c *net.UDPConn) {
	buffer := make([]byte, mtu)
	for {
		n, from, err := c.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}
		_, _ = c.WriteToUDPAddrPort(buffer[:n], from)
	}
}

func send(t testing.TB, from *net.UDPConn, to netip.AddrPort, text string) {
	t.Helper()
	if _, err := from.WriteToUDPAddrPort([]byte(text), to); err != nil {
		t.Fatal(err)
	}
}

func receive(t testing.TB, c *net.UDPConn) string {
	t.Helper()
	buffer := make([]byte, mtu)
	n, err := c.Read(buffer)
	if err != nil {
		t.Fatal(err)
	}
	return string(buffer[:n])
}

// addresses returns a site's default address and one more, for each IP version.
func addresses(t testing.TB, w *WAN, site string) []netip.Addr {
	t.Helper()
	s, err := w.Site(site)
	if err != nil {
		t.Fatal(err)
	}
	return []netip.Addr{s.Addr4(), s.Addr6(), s.Host4(200), s.Host6(200)}
}

// TestDelay checks that no round trip between sites is shorter than the configured
// delays.
func TestDelay(t *testing.T) {
	w := open(t, link.Change{Delay: ptr(10 * ms)}, Override{From: "a", To: "c", Change: link.Change{Delay: ptr(60 * ms)}},
		Override{From: "c", To: "a", OneWay: true, Change: link.Change{Delay: ptr(20 * ms)}})
	for _, x := range []struct {
		from, to string
		least    time.Duration
	}{{"a", "b", 20 * ms}, {"b", "c", 20 * ms}, {"a", "c", 80 * ms}, {"c", "a", 80 * ms}} {
		to := addresses(t, w, x.to)
		for i, at := range addresses(t, w, x.from) {
			c, far := socket(t, w, x.from, at), socket(t, w, x.to, to[i])
			go echo(far)
			began := time.Now()
			send(t, c, addrOf(far), "hello")
			if got := receive(t, c); got != "hello" {
				t.Errorf("got %q", got)
			}
			if took := time.Since(began); took < x.least {
				t.Errorf("round trip from %s to %s took %v, want at least %v", x.from, to[i], took, x.least)
			}
		}
	}
}

// TestDatagrams checks that, with jitter and loss, surviving datagrams arrive once and in
// order.
func TestDatagrams(t *testing.T) {
	w := open(t, link.Change{Delay: ptr(5 * ms), Jitter: ptr(5 * ms), Loss: ptr(link.Share(100_000))})
	from, to := socket(t, w, "a", addresses(t, w, "a")[1]), socket(t, w, "b", addresses(t, w, "b")[1])
	var received atomic.Int64
	disorder := make(chan string, 1)
	go func() {
		last := ""
		for {
			buffer := make([]byte, mtu)
			n, err := to.Read(buffer)
			if err != nil {
				return
			}
			if text := string(buffer[:n]); text <= last {
				select {
				case disorder <- text + " after " + last:
				default:
				}
			} else {
				last = text
			}
			received.Add(1)
		}
	}()
	const n, burst = 3000, 100 // few enough for the socket's buffer
	for i := range n {
		send(t, from, addrOf(to), fmt.Sprintf("%06d", i))
		if i%burst == burst-1 {
			rhumbtest.Eventually(t, time.Minute, func() bool {
				c := counts(w, "a", "b")
				return c.Packets == uint64(i+1) && received.Load() == int64(c.Packets-c.Lost)
			}, "all but the lost arrive")
		}
	}
	// Five standard deviations; the seed is fixed.
	if lost := counts(w, "a", "b").Lost; lost < 300-82 || lost > 300+82 {
		t.Errorf("%d of %d lost, want about 300", lost, n)
	}
	select {
	case text := <-disorder:
		t.Error(text)
	default:
	}
}

func counts(w *WAN, from, to string) link.Counts {
	for _, l := range w.Links() {
		if l.From == from && l.To == to {
			return l.Counts
		}
	}
	return link.Counts{}
}

// TestCut cuts one direction while a packet is in flight.
func TestCut(t *testing.T) {
	w := open(t, link.Change{Delay: ptr(300 * ms)})
	a, b := socket(t, w, "a", addresses(t, w, "a")[0]), socket(t, w, "b", addresses(t, w, "b")[0])
	cut := Order{Do: "cut", From: "a", To: "b", OneWay: true}
	send(t, a, addrOf(b), "before")
	rhumbtest.Eventually(t, time.Minute, func() bool { return counts(w, "a", "b").Packets == 1 }, "the packet is in flight")
	if _, err := w.Apply(cut); err != nil {
		t.Fatal(err)
	}
	send(t, a, addrOf(b), "while it is cut")
	send(t, b, addrOf(a), "the other way")
	if got := receive(t, b); got != "before" {
		t.Errorf("b got %q", got)
	}
	if got := receive(t, a); got != "the other way" {
		t.Errorf("a got %q", got)
	}
	cut.Do = "heal"
	if _, err := w.Apply(cut); err != nil {
		t.Fatal(err)
	}
	send(t, a, addrOf(b), "after")
	if got := receive(t, b); got != "after" {
		t.Errorf("b got %q", got)
	}
	if c := counts(w, "a", "b"); c.Cut != 1 || c.Packets != 3 {
		t.Errorf("%+v", c)
	}
}

// TestTCP transfers a file over IPv4 and IPv6 with loss, reordering and a rate limit.
func TestTCP(t *testing.T) {
	w := open(t, link.Change{
		Delay: ptr(5 * ms), Loss: ptr(link.Share(10_000)), Duplicate: ptr(link.Share(10_000)), Reorder: ptr(link.Share(10_000)), Rate: ptr(link.Rate(20_000_000)),
	})
	want := make([]byte, 500_000)
	_, _ = rand.Read(want) // never fails
	for _, at := range addresses(t, w, "b") {
		var l net.Listener
		err := w.Do("b", func() (err error) {
			l, err = net.Listen("tcp", netip.AddrPortFrom(at, 0).String())
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		got := make(chan []byte, 1)
		go func() {
			c, err := l.Accept()
			if err != nil {
				got <- nil
				return
			}
			text, _ := io.ReadAll(c)
			got <- text
			_ = c.Close()
		}()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		c, err := w.Dial(ctx, "a", "tcp", l.Addr().String())
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write(want); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if text := <-got; !bytes.Equal(text, want) {
			t.Errorf("%s got %d bytes, %d were sent", at, len(text), len(want))
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
	if c := counts(w, "a", "b"); c.Lost == 0 || c.Duplicated == 0 || c.Reordered == 0 {
		t.Errorf("impairments had no effect: %+v", c)
	}
}

func TestCommand(t *testing.T) {
	w := open(t, link.Change{})
	out, err := w.Command("b", "ip", "-o", "addr").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, want := range []string{"wan0 ", "198.18.2.1/16", "2001:2:0:2::1/48"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("no %s in\n%s", want, out)
		}
	}
	if err := w.Command("mars", "true").Run(); err == nil || !strings.Contains(err.Error(), "must be one of a, b, c") {
		t.Errorf("command in an unknown site: %v", err)
	}
	if _, err := w.Dial(t.Context(), "a", "tcp", "b.test:80"); err == nil {
		t.Error("Dial accepted a host name")
	}
}

// TestDeviceDown sets a site's device down and up, as a drill may.
func TestDeviceDown(t *testing.T) {
	w := open(t, link.Change{})
	a, b := socket(t, w, "a", addresses(t, w, "a")[0]), socket(t, w, "b", addresses(t, w, "b")[0])
	set := func(state string) {
		t.Helper()
		if out, err := w.Command("b", "ip", "link", "set", device, state).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	set("down")
	send(t, a, addrOf(b), "into the void")
	rhumbtest.Eventually(t, time.Minute, func() bool { return w.State().Clock.Delivered == 1 }, "it is delivered to a device that is down")
	set("up")
	send(t, a, addrOf(b), "hello again")
	if got := receive(t, b); got != "hello again" {
		t.Errorf("b got %q", got)
	}
	send(t, b, addrOf(a), "and back")
	if got := receive(t, a); got != "and back" {
		t.Errorf("a got %q", got)
	}
}

// TestRemedies checks the advice given for missing privileges and kernel features.
func TestRemedies(t *testing.T) {
	for err, want := range map[error]string{
		unix.EPERM: "run as root", unix.ENOENT: "modprobe tun", unix.ENOSYS: "CONFIG_NET_NS", unix.EBUSY: "busy",
	} {
		if got := remedy("do it", err); !errors.Is(got, err) || !strings.Contains(got.Error(), want) {
			t.Errorf("%v: %v", err, got)
		}
	}
}

// inode returns a namespace's inode.
func inode(t *testing.T, path string) uint64 {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Sys().(*syscall.Stat_t).Ino
}

// isOurs reports whether an entry of /proc belongs to this process or a descendant, even an orphaned one.
func isOurs(path string) bool {
	self, pid := strconv.Itoa(os.Getpid()), strings.Split(path, "/")[2]
	environment, _ := os.ReadFile("/proc/" + pid + "/environ")
	return pid == self || slices.Contains(strings.Split(string(environment), "\x00"), lineage+"="+self)
}

// namespaceHolders returns our /proc entries that refer to a namespace. Those of other processes do not count,
// because the kernel gives the inode of a deleted namespace to the next new one.
func namespaceHolders(t *testing.T, inode uint64) []string {
	t.Helper()
	want := fmt.Sprintf("net:[%d]", inode)
	var all []string
	for _, pattern := range []string{"/proc/[0-9]*/task/*/ns/net", "/proc/[0-9]*/fd/*"} {
		paths, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			if to, err := os.Readlink(path); err == nil && to == want && isOurs(path) {
				all = append(all, path)
			}
		}
	}
	return all
}

// TestNoNamespaceLeaks looks for namespaces that outlive their WAN, and for threads that
// stayed in one.
func TestNoNamespaceLeaks(t *testing.T) {
	var inodes []uint64
	if !t.Run("run", func(t *testing.T) {
		w := open(t, link.Change{})
		for _, s := range w.Sites() {
			inodes = append(inodes, inode(t, s.Namespace))
		}
		if n := len(namespaceHolders(t, inodes[0])); n == 0 {
			t.Error("open namespace not found")
		}
		if err := w.Do("a", func() error { return fs.ErrExist }); !errors.Is(err, fs.ErrExist) {
			t.Errorf("%v", err)
		}
		if err := w.Do("a", func() error { runtime.Goexit(); return nil }); err == nil {
			t.Error("no error for a function that called runtime.Goexit")
		}
	}) {
		return
	}
	for _, n := range inodes {
		if at := namespaceHolders(t, n); len(at) > 0 {
			t.Errorf("a namespace is held by %v", at)
		}
	}
	if all, _ := filepath.Glob("/run/netns/rhumb*"); len(all) > 0 {
		t.Errorf("named namespaces: %v", all)
	}
}
