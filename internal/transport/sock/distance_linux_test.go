package sock

import (
	"net"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestCongestionControlIsThatOfATunedConnection(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	c, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	TuneForDistance(c)
	setting := func(name string) []string {
		text, err := os.ReadFile("/proc/sys/net/ipv4/" + name)
		if err != nil {
			t.Skip(err)
		}
		return strings.Fields(string(text))
	}
	want := setting("tcp_congestion_control")[0]
	if slices.Contains(setting("tcp_allowed_congestion_control"), "bbr") {
		want = "bbr"
	}
	if got := CongestionControl(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
