package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// startService runs a command as systemd would, with the stored sockets.
func (r *restartRig) startService(args ...string) *exec.Cmd {
	const script = `export LISTEN_PID=$$ WATCHDOG_PID=$$; exec "$0" "$@"`
	cmd := exec.CommandContext(r.t.Context(), "sh", slices.Concat([]string{"-c", script, r.binary}, args)...)
	s := r.systemd
	s.mu.Lock()
	defer s.mu.Unlock()
	names := slices.Sorted(maps.Keys(s.store))
	for _, name := range names {
		cmd.ExtraFiles = append(cmd.ExtraFiles, s.store[name])
	}
	cmd.Env = slices.Concat(os.Environ(), s.environ(), []string{"LISTEN_FDNAMES=" + strings.Join(names, ":")})
	cmd.Stderr, cmd.SysProcAttr = r.log, &syscall.SysProcAttr{Setpgid: true}
	failOn(r.t, cmd.Start())
	r.t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		http.DefaultClient.CloseIdleConnections()
	})
	return cmd
}

func crash(t *testing.T, cmd *exec.Cmd) {
	failOn(t, cmd.Process.Kill())
	_ = cmd.Wait()
}

func isRefused(t *testing.T, address string) bool {
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	if err == nil {
		_ = c.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// gatewayService configures a gateway outside any fleet at an address of its own.
func (r *restartRig) gatewayService(command, backend string) (address string, args []string) {
	a := layout.Random().Net.Addr().As4()
	host := netip.AddrFrom4([4]byte{a[0], a[1], 7, 2}).String()
	address = host + ":8080"
	config := fmt.Sprintf("agent: {listen: [%q], backends: [%q], linger: 0s}\nadmin: {listen: %q}\n", address, backend, host+":8088")
	failOn(r.t, os.WriteFile(r.config, []byte(config), 0o600))
	return address, []string{command, "-c", r.config}
}

func TestConnectionsWaitForTheProcessAfterACrash(t *testing.T) {
	for _, command := range []string{"serve", "agent"} {
		t.Run(command, func(t *testing.T) {
			r := newRestartRig(t)
			address, args := r.gatewayService(command, chatBackend(t))
			first := r.startService(args...)
			r.systemd.expect("FDSTORE=1", "READY=1", "WATCHDOG=1")
			crash(t, first)

			c, err := net.Dial("tcp", address)
			failOn(t, err)
			defer c.Close()
			_, err = io.WriteString(c, "GET /v2/health/live HTTP/1.1\r\nHost: localhost\r\n\r\n")
			failOn(t, errors.Join(err, c.SetDeadline(time.Now().Add(waitTimeout))))
			r.startService(args...)
			res, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil || res.StatusCode != http.StatusOK {
				t.Errorf("the waiting request got %v, %v", res, err)
			}
		})
	}
}

func TestAGatewayThatCannotStartNeitherRefusesNorAccepts(t *testing.T) {
	r := newRestartRig(t)
	address, args := r.gatewayService("agent", chatBackend(t))
	first := r.startService(args...)
	r.systemd.expect("READY=1")
	crash(t, first)
	if r.startService(append(args, "--set", "agent.nonsense=1")...).Wait() == nil {
		t.Fatal("a wrong configuration was accepted")
	}
	var err error
	for i := 0; i < 5 && err == nil; i++ { // the kernel queues one in any case
		var c net.Conn
		if c, err = net.DialTimeout("tcp", address, 200*time.Millisecond); err == nil {
			defer c.Close()
		}
	}
	if !os.IsTimeout(err) {
		t.Errorf("a TCP check got %v, want a timeout", err)
	}

	second := r.startService(args...)
	r.systemd.expect("READY=1")
	crash(t, second)
	for range 5 {
		c, err := net.DialTimeout("tcp", address, waitTimeout)
		failOn(t, err)
		defer c.Close()
	}
}

func TestAStoredSocketMakesWayForTheConfiguration(t *testing.T) {
	r := newRestartRig(t)
	old, args := r.gatewayService("agent", chatBackend(t))
	first := r.startService(args...)
	r.systemd.expect("READY=1")
	crash(t, first)
	moved := append(args, "--set", "agent.listen="+strings.Replace(old, ":8080", ":8081", 1))
	r.startService(append(moved, "--set", "admin.listen="+old)...)
	r.systemd.expect("FDSTORE=1", "READY=1")

	r = newRestartRig(t) // rhumb serve binds its admin API first
	old, args = r.gatewayService("serve", chatBackend(t))
	first = r.startService(args...)
	r.systemd.expect("READY=1")
	crash(t, first)
	_ = r.startService(append(args, "--listen", strings.Replace(old, ":8080", ":8081", 1), "--admin", old)...).Wait()
	if !isRefused(t, old) {
		t.Error("the port that kept the service from starting is still taken")
	}
}

func TestAStopReleasesThePortBeforeTheLastRequest(t *testing.T) {
	r, backend := newRestartRig(t), newHoldingBackend(t)
	address, args := r.gatewayService("serve", backend.url)
	r.startService(args...)
	r.systemd.expect("READY=1")
	next := r.restart().New.PID
	r.systemd.expect("WATCHDOG_USEC=0", "FDSTORE=1", "WATCHDOG=1")
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		return statusOfRequest(t.Context(), http.MethodGet, "http://"+address+"/v2/health/ready", "") == http.StatusOK
	}, "the gateway is ready")
	finish := backend.stream(t, "http://"+address, "")

	failOn(t, syscall.Kill(next, syscall.SIGTERM))
	r.systemd.expect("FDSTOREREMOVE=1", "WATCHDOG=1", "WATCHDOG=1")
	rhumbtest.Eventually(t, waitTimeout, func() bool { return isRefused(t, address) }, "the port is released")
	finish()
	r.systemd.expect("WATCHDOG_USEC=0")
}

func TestAFleetKeepsNoSocketWithoutTLS(t *testing.T) {
	r := newRestartRig(t)
	r.startService("agent", "-c", prepareAgent(t).path)
	if notices := r.systemd.expect("READY=1", "WATCHDOG=1"); slices.Contains(notices, "FDSTORE=1") {
		t.Errorf("systemd got %v", notices)
	}
}
