package main

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
)

func TestStatusListsTheKeysOfBusyModels(t *testing.T) {
	h := overload.Holders{Keys: []overload.Key{{ID: "job", Requests: overload.Requests{Running: 7, Queued: 90}}}, Others: overload.Requests{Running: 1}}
	h.Users = []overload.User{{Key: "job", Name: "ana", Requests: overload.Requests{Running: 6, Queued: 90}}}
	got := formatBusy(&adminapi.Overview{Busy: []overload.Busy{
		{Model: "chat", Holders: h, Advice: "To cap job", Cap: "command", Warnings: []string{"agent a is old"}}, {Model: "chat", Region: "eu", Holders: h},
	}})
	const want = `
BUSY MODEL  KEY            RUNNING  QUEUED
chat        job            7        90
chat        job, user ana  6        90
chat        (others)       1        0
To cap job: command
Keys may be missing: agent a is old

`
	if got != want {
		t.Errorf("got %s", got)
	}
}

func TestStatusTTFTIncludesTheQueue(t *testing.T) {
	for want, m := range map[string]adminapi.Model{" 9300ms": {TTFT: 300, Wait: 9000}, " 4000ms": {TTFT: 300, Wait: 9000, ClientTTFT: 4000}} {
		if got := (regionList{{Models: []adminapi.Model{m}}}).full(); !strings.Contains(got, want) {
			t.Errorf("want%s in %s", want, got)
		}
	}
}
