package wan

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// threadSpace is the network namespace of the thread that opens it.
const threadSpace = "/proc/thread-self/ns/net"

// elsewhere runs f on a thread that enter moves to another namespace, and back after.
// New threads and goroutines that f starts are not there.
func elsewhere(enter, f func() error) error {
	done := make(chan error, 1)
	go func() {
		err := errors.New("function called runtime.Goexit") // as t.Fatal does
		runtime.LockOSThread()
		home, failed := os.Open(threadSpace)
		if failed != nil {
			runtime.UnlockOSThread()
			done <- failed
			return
		}
		if failed = enter(); failed != nil {
			runtime.UnlockOSThread()
			done <- errors.Join(failed, home.Close())
			return
		}
		defer func() {
			if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
				err = errors.Join(err, fmt.Errorf("restore network namespace: %w", back))
			} else {
				runtime.UnlockOSThread() // else the thread ends with this goroutine
			}
			done <- errors.Join(err, home.Close())
		}()
		err = f()
	}()
	return <-done
}

// newSpace makes a namespace, and runs f in it.
func newSpace(f func() error) (space *os.File, err error) {
	err = elsewhere(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return remedy("create network namespace", err)
		}
		return nil
	}, func() (err error) {
		if space, err = os.Open(threadSpace); err == nil {
			err = f()
		}
		return err
	})
	return space, err
}

// remedy says what to do about the errors of a machine that lacks something.
func remedy(what string, err error) error {
	switch {
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return fmt.Errorf("%s: %w; run as root (sudo); a container needs CAP_SYS_ADMIN and CAP_NET_ADMIN", what, err)
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		return fmt.Errorf("%s: %w: load the module (modprobe tun); in a container pass the device (--device %s)", what, err, tunPath)
	case errors.Is(err, unix.ENOSYS), errors.Is(err, unix.EINVAL):
		return fmt.Errorf("%s: %w; the kernel must be built with CONFIG_NET_NS and CONFIG_TUN", what, err)
	}
	return fmt.Errorf("%s: %w", what, err)
}

const (
	tunPath = "/dev/net/tun"
	device  = "wan0" // in each namespace
)

// openTUN makes the device of the namespace that the thread is in.
func openTUN() (*os.File, error) {
	fd, err := unix.Open(tunPath, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, remedy("open "+tunPath, err)
	}
	ifr, err := unix.NewIfreq(device)
	if err == nil {
		ifr.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, ifr)
	}
	if err != nil {
		return nil, errors.Join(remedy("create TUN device", err), unix.Close(fd))
	}
	// Only now: the runtime's poller takes a TUN without a device for broken.
	return os.NewFile(uintptr(fd), device), nil
}

// sendQueue is how many packets a device holds for this process: those of 40 ms at 100,000
// a second, for as long as a machine with two cores may let it wait. 500 is the default.
const sendQueue = 4000

// furnish gives the namespace that the thread is in its addresses and routes. All of a
// site's networks are local to it (a route of type local), so that each of its
// daemons can have an address of its own; the other sites are behind the device.
func furnish(ctx context.Context, sites []Site, i int) error {
	s := sites[i]
	orders := []string{
		"link set lo up",
		fmt.Sprintf("link set %s mtu %d txqueuelen %d addrgenmode none", device, mtu, sendQueue),
		fmt.Sprintf("link set %s up", device),
		fmt.Sprintf("addr add %s/%d dev %s", s.Addr4(), all4.Bits(), device),
		fmt.Sprintf("addr add %s/%d dev %s nodad", s.Addr6(), all6.Bits(), device),
		fmt.Sprintf("route add local %s dev lo", s.Net4),
		fmt.Sprintf("route add local %s dev lo", s.Net6),
	}
	for j, other := range sites {
		for _, n := range other.Networks {
			if j == i {
				orders = append(orders, fmt.Sprintf("route add local %s dev lo", n))
			} else {
				orders = append(orders, fmt.Sprintf("route add %s dev %s", n, device))
			}
		}
	}
	cmd := exec.CommandContext(ctx, "ip", "-batch", "-") // it starts on this thread, hence here
	cmd.Stdin = strings.NewReader(strings.Join(orders, "\n") + "\n")
	out, err := cmd.CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("%w: install it (Debian: iproute2)", err)
	}
	if err != nil {
		return fmt.Errorf("ip: %w: %s", err, strings.TrimSpace(string(out)))
	}
	// IPv6 binds to an address of a local route only where this is set; IPv4 always does.
	const bind = "/proc/sys/net/ipv6/ip_nonlocal_bind"
	if err := os.WriteFile(bind, []byte("1"), 0o600); err != nil {
		return fmt.Errorf("%w; the WAN requires IPv6 support in the kernel and a writable /proc/sys", err)
	}
	return nil
}
