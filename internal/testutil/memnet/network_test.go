package memnet

import (
	"errors"
	"io"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestNetworkConnectsByAddress(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var network Network
		listeners := map[string]*Listener{"first": network.Listen(), "second": network.Listen()}
		for name, l := range listeners {
			go func() {
				server, _ := l.Accept()
				_, _ = io.WriteString(server, name)
				_ = server.Close()
			}()
			client, err := network.Dial(t.Context(), "tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(client); string(got) != name || err != nil {
				t.Errorf("a client of the %s listener read %q, %v", name, got, err)
			}
		}
		if _, err := network.Dial(t.Context(), "tcp", network.NewAddr().String()); !errors.Is(err, ErrRefused) {
			t.Errorf("a dial to an unused address got %v", err)
		}
	})
}
