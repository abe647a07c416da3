package main

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestARequestShowsItsUser(t *testing.T) {
	got := describeRequest(&usage.Request{Record: usage.Record{Key: "webui", User: "ana"}})
	if want := "Key:       webui\nUser:      ana"; !strings.Contains(got, want) {
		t.Errorf("got %q, want it to contain %q", got, want)
	}
}
