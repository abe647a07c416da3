package gatewaytest

import (
	"errors"
	"net"
	"net/http"
	"sync"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// Serve serves l as an agent does, until stop is called or the test ends.
func Serve(tb testing.TB, s *http.Server, l net.Listener) (stop func()) {
	server, ended := &http1.Server{HTTP: s}, make(chan error, 1)
	go func() { ended <- server.Serve(sock.Listen(l)) }()
	stop = sync.OnceFunc(func() {
		_ = server.Close()
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			tb.Error(err)
		}
	})
	tb.Cleanup(stop)
	return stop
}
