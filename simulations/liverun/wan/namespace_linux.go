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

// threadNamespace is the network namespace of the thread that opens it.
const threadNamespace = "/proc/thread-self/ns/net"

// inNamespace runs f on a locked thread that enter has moved to another namespace, then
// moves the thread back. Goroutines that f starts run outside the namespace.
func inNamespace(enter, f func() error) error {
	done := make(chan error, 1)
	go func() {
		err := errors.New("function called runtime.Goexit") // kept if f never returns, as after t.Fatal
		runtime.LockOSThread()
		home, failed := os.Open(threadNamespace)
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
				runtime.UnlockOSThread() // on failure it stays locked, so the runtime discards the thread
			}
			done <- errors.Join(err, home.Close())
		}()
		err = f()
	}()
	return <-done
}

// enterNewNamespace moves the current thread to a new network namespace.
func enterNewNamespace() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return remedy("create network namespace", err)
	}
	return nil
}

// remedy wraps err with advice if it indicates a missing privilege, device or kernel
// feature.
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

// openTUN creates the TUN device in the current thread's namespace.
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
	// Wrap the descriptor only after TUNSETIFF. The runtime's poller treats an unattached
	// one as broken.
	return os.NewFile(uintptr(fd), device), nil
}

// sendQueue is the device queue length in packets (the kernel default is 500). At 100,000 packets
// per second, it holds the packets that arrive while this process is not scheduled for 40 ms, as
// happens on a two-core machine.
const sendQueue = 4000

// configureNetwork sets up addresses and routes in the current thread's namespace. The site's own
// networks get routes of type local, so that each daemon can bind its own address. Other
// sites are routed through the TUN device.
func configureNetwork(ctx context.Context, sites []Site, i int) error {
	s := sites[i]
	commands := []string{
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
				commands = append(commands, fmt.Sprintf("route add local %s dev lo", n))
			} else {
				commands = append(commands, fmt.Sprintf("route add %s dev %s", n, device))
			}
		}
	}
	cmd := exec.CommandContext(ctx, "ip", "-batch", "-") // inherits this thread's namespace
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	out, err := cmd.CombinedOutput()
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("%w: install it (Debian: iproute2)", err)
	}
	if err != nil {
		return fmt.Errorf("ip: %w: %s", err, strings.TrimSpace(string(out)))
	}
	// Unlike IPv4, IPv6 needs this setting to bind an address that only a local route
	// covers.
	const bind = "/proc/sys/net/ipv6/ip_nonlocal_bind"
	if err := os.WriteFile(bind, []byte("1"), 0o600); err != nil {
		return fmt.Errorf("%w; the WAN requires IPv6 support in the kernel and a writable /proc/sys", err)
	}
	return nil
}
