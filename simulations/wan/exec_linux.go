package wan

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Do runs f on a thread that is in a site's namespace. Sockets that it makes itself
// belong to the site for good, and processes that it starts are in it; goroutines that
// it starts are not there.
func (w *WAN) Do(site string, f func() error) error {
	i, known := w.index[site]
	if !known || i >= len(w.fabric.spaces) {
		_, err := w.Site(site)
		if err == nil {
			err = fmt.Errorf("wan: site %s: %w", site, os.ErrClosed)
		}
		return err
	}
	return elsewhere(func() error {
		if err := unix.Setns(int(w.fabric.spaces[i].Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("wan: enter site %s: %w", site, err)
		}
		return nil
	}, f)
}

// Dial connects from a site. The address is an IP and a port: names would be asked of
// this machine's resolver, from outside.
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

// Command is a command that runs in a site, by nsenter(1), which becomes it: its process
// is the command's, and signals reach it. It is killed when this process ends.
func (w *WAN) Command(site, name string, args ...string) *exec.Cmd {
	s, err := w.Site(site)
	//nolint:noctx // its life is the caller's business, as that of exec.Command is
	cmd := exec.Command("nsenter", append([]string{"--net=" + s.Namespace, "--", name}, args...)...)
	if err != nil {
		cmd.Err = err
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// Enter becomes a command in a site of another process's WAN. A valid resolver is the one
// name server in what the command sees as /etc/resolv.conf. It returns only errors.
func Enter(s Site, resolver netip.Addr, command []string) error {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	space, err := os.Open(s.Namespace)
	if err != nil {
		return fmt.Errorf("enter site %s: %w", s.Name, err)
	}
	runtime.LockOSThread() // for good: the thread becomes the command, or the program ends
	if err := unix.Setns(int(space.Fd()), unix.CLONE_NEWNET); err != nil {
		return remedy("enter site "+s.Name, err)
	}
	if resolver.IsValid() {
		if err := resolveBy(resolver); err != nil {
			return err
		}
	}
	return fmt.Errorf("%s: %w", path, unix.Exec(path, command, os.Environ()))
}

// resolveBy gives the thread an /etc/resolv.conf of its own.
func resolveBy(resolver netip.Addr) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return remedy("create mount namespace", err)
	}
	// Else the mount would be seen by everybody.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	own, err := os.CreateTemp("", "resolv-")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(own.Name()) }() // the mount keeps it
	if _, err := fmt.Fprintf(own, "nameserver %s\n", resolver); err != nil {
		return err
	}
	if err := own.Chmod(0o644); err != nil {
		return err
	}
	if err := own.Close(); err != nil {
		return err
	}
	const conf = "/etc/resolv.conf"
	if err := unix.Mount(own.Name(), conf, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount %s: %w", conf, err)
	}
	return nil
}
