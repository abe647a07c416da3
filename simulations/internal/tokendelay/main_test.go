package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDelaysOmitTheRampAndOtherEvents(t *testing.T) {
	const stream = "data: {\"content\":\"@100\"}\n\ndata: {\"content\":\"@700\"}\n\ndata: {\"content\":\" word\"}\n\ndata: [DONE]\n\n"
	got, err := readDelays(strings.NewReader(stream), 1, func() time.Time { return time.UnixMicro(1000) })
	if want := []time.Duration{300 * time.Microsecond}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
}
