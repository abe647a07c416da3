package tritontest

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
)

func TestCrashedPodKeepsItsPort(t *testing.T) {
	t.Parallel()
	options := DefaultOptions()
	options.Models = append(options.Models, DefaultModel("llama"))
	pod := New(options)
	t.Cleanup(pod.Close)
	if err := pod.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	pod.Crash()

	if _, err := new(net.Dialer).DialContext(t.Context(), "tcp", pod.Addr()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("connecting to the crashed pod: %v, want a refusal", err)
	}
	client := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(pod.Addr()))}
	if _, err := client.DialContext(t.Context(), "tcp", pod.Addr()); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("connecting from the crashed pod's port: %v, want it to be in use", err)
	}
	if err := pod.Start(t.Context()); err != nil {
		t.Errorf("restart: %v", err)
	}
}
