package sock

import (
	"net"
	"testing"
	"time"
)

// The kernel must not accept megabytes for a client that is not reading: the next write would then wait until
// the client had read a third of them.
func TestKernelHoldsLittleForAClient(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_ = client.(*net.TCPConn).SetReadBuffer(64 << 10)
	server, err := Listen(l).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	_ = server.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	if n, _ := server.Write(make([]byte, 8<<20)); n > 512<<10 {
		t.Errorf("the kernel took %d bytes", n)
	}
}
