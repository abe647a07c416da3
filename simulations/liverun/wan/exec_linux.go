package wan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Do runs f on a thread in a site's namespace. Sockets and processes that f creates stay
// in that namespace. Goroutines that f starts run outside it.
func (w *WAN) Do(site string, f func() error) error {
	i := slices.IndexFunc(w.sites, func(s Site) bool { return s.Name == site })
	if i < 0 || i >= len(w.fabric.namespaces) {
		_, err := w.Site(site)
		return cmp.Or(err, fmt.Errorf("wan: site %s: %w", site, os.ErrClosed))
	}
	return inNamespace(func() error {
		if err := unix.Setns(int(w.fabric.namespaces[i].Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("wan: enter site %s: %w", site, err)
		}
		return nil
	}, f)
}

// Dial connects from a site. The address must be a literal IP and port, because a name
// would be resolved outside the namespace.
func (w *WAN) Dial(ctx context.Context, site, network, address string) (c net.Conn, err error) {
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, fmt.Errorf("wan: dial from %s: %w", site, err)
	}
	err = w.Do(site, func() (err error) {
		var d net.Dialer
		c, err = d.DialContext(ctx, network, address)
		return err
	})
	return c, err
}

// Command returns a command that runs in a site. nsenter(1) execs the program, so signals reach it
// directly. The program is killed when this process exits.
func (w *WAN) Command(site, name string, args ...string) *exec.Cmd {
	s, err := w.Site(site)
	//nolint:noctx // as with exec.Command, the caller manages the process's lifetime
	cmd := exec.Command("nsenter", append([]string{"--net=" + s.Namespace, "--", name}, args...)...)
	if err != nil {
		cmd.Err = err
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// Enter replaces the current process with command, inside a site of another process's
// WAN. If resolver is valid, it becomes the only name server in the command's
// /etc/resolv.conf. Enter returns only on error.
func Enter(s Site, resolver netip.Addr, command []string) error {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	space, err := os.Open(s.Namespace)
	if err != nil {
		return fmt.Errorf("enter site %s: %w", s.Name, err)
	}
	runtime.LockOSThread() // never unlocked: the thread execs, or the program exits
	if err := unix.Setns(int(space.Fd()), unix.CLONE_NEWNET); err != nil {
		return remedy("enter site "+s.Name, err)
	}
	if resolver.IsValid() {
		if err := mountResolvConf(resolver); err != nil {
			return err
		}
	}
	return fmt.Errorf("exec %s: %w", path, unix.Exec(path, command, os.Environ()))
}

// mountResolvConf gives the current thread a private /etc/resolv.conf.
func mountResolvConf(resolver netip.Addr) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return remedy("create mount namespace", err)
	}
	// Keep the bind mount from propagating to the host.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	own, err := os.CreateTemp("", "resolv-")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(own.Name()) }() // the bind mount keeps the file alive
	_, err = fmt.Fprintf(own, "nameserver %s\n", resolver)
	if err := errors.Join(err, own.Chmod(0o644), own.Close()); err != nil {
		return err
	}
	const conf = "/etc/resolv.conf"
	if err := unix.Mount(own.Name(), conf, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount %s: %w", conf, err)
	}
	return nil
}
