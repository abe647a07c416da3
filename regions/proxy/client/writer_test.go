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

// disconnectedWriter is a ResponseWriter of a disconnected client.
type disconnectedWriter struct{ http.ResponseWriter }

func (disconnectedWriter) Write([]byte) (int, error) { return 0, errGone }
func (disconnectedWriter) FlushError() error         { return errGone }

// TestFailedDuringFlush checks that Failed is safe during a concurrent flush.
func TestFailedDuringFlush(t *testing.T) {
	w := client.NewWriter(disconnectedWriter{httptest.NewRecorder()}, time.Second)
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
