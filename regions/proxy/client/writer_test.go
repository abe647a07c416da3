package client_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

var errGone = errors.New("gone")

// gone is a ResponseWriter of a disconnected client.
type gone struct{ http.ResponseWriter }

func (gone) Write([]byte) (int, error) { return 0, errGone }
func (gone) FlushError() error         { return errGone }

// TestFailedDuringFlush checks that Failed is safe during a concurrent flush, as ReverseProxy
// does.
func TestFailedDuringFlush(t *testing.T) {
	w := client.NewWriter(gone{httptest.NewRecorder()}, time.Second)
	if err := w.Failed(); err != nil {
		t.Fatal(err)
	}
	var flushes sync.WaitGroup
	flushes.Go(func() {
		if err := w.FlushError(); !errors.Is(err, errGone) {
			t.Error(err)
		}
	})
	for w.Failed() == nil { // ends, since the flush does
	}
	flushes.Wait()
	if err := w.Failed(); !errors.Is(err, errGone) {
		t.Error(err)
	}
}
