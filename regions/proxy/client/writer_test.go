package client_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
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

// steadyReader is the ResponseWriter of a client that reads 20 kB a second.
type steadyReader struct {
	http.ResponseWriter
	deadline time.Time
}

func (w *steadyReader) SetWriteDeadline(t time.Time) error { w.deadline = t; return nil }
func (w *steadyReader) FlushError() error                  { return nil }

func (w *steadyReader) Write(p []byte) (int, error) {
	if <-time.After(time.Duration(len(p)) * time.Second / 20_000); time.Now().After(w.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return len(p), nil
}

func TestSteadyReaderGetsALargePart(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w, part, began := client.NewWriter(&steadyReader{}, 30*time.Second), make([]byte, 4<<20), time.Now()
		if n, err := w.Write(part); n != len(part) || err != nil {
			t.Errorf("Write: %d bytes, %v", n, err)
		}
		if err := w.Send(part); err != nil {
			t.Errorf("Send: %v", err)
		}
		if took := time.Since(began); took == 0 || w.Blocked() != took {
			t.Errorf("the writes took %v, and were blocked for %v", took, w.Blocked())
		}
	})
}
