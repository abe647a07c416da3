package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// full returns the table with all its columns.
func (l regionList) full() string { return strings.TrimSuffix(formatRegions(l, nil, true), "\n") }

func wordsByLine(text string) []string {
	return mapSlice(strings.Split(strings.TrimSpace(text), "\n"), func(line string) string { return strings.Join(strings.Fields(line), " ") })
}

func TestHealthyStatusIsShort(t *testing.T) {
	var all regionList
	for _, id := range []string{"eu", "tokyo", "us"} {
		all = append(all, adminapi.Region{ID: id, State: "ready", Heard: "link", Reason: healthyReason, Models: []adminapi.Model{
			{Name: "big", Pods: 1, InFlight: 8, Slots: 16, Proven: new(8.0)}, {Name: "legal", Follows: "big"},
		}})
	}
	all[1].Models[0] = adminapi.Model{Name: "big", Pods: 1, Slots: 32, Proven: new(0.0)}
	want := []string{
		"REGION STATE MODEL PODS REQUESTS SLOTS",
		"eu ready big 1 8 8+",
		"tokyo ready big 1 0 ?",
		"us ready big 1 8 8+",
		"In `eu`, `tokyo` and `us`, the status of `big` also stands for `legal`.",
		"The slots of `big` are not yet known. Traffic finds them, and so does: rhumb drill load big",
	}
	if got := wordsByLine(formatRegions(all, nil, false)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	all[0].Models[0].Queued = 1
	if got := wordsByLine(formatRegions(all, nil, false))[0]; !strings.Contains(got, "QUEUED") {
		t.Errorf("with a queue, the columns are %s", got)
	}
}

// Warnings about ignored RTTs appear below the table, where the remedy fits.
func TestStatusRTTWarning(t *testing.T) {
	all := make(regionList, 2)
	all[0].ID, all[1].ID, all[1].Doubt = "eu-west", "us-east", "most of its clients seem near"
	if got := all.full(); !strings.HasSuffix(got, "\nIn `us-east`, most of its clients seem near.") {
		t.Error(got)
	}
}

func TestStatusOfRegionWithoutPods(t *testing.T) {
	for want, r := range map[string]adminapi.Region{
		"ready":   {State: "ready", Models: []adminapi.Model{{Pods: 0}, {Pods: 1}}},
		"no-pods": {State: "ready", Models: []adminapi.Model{{Pods: 0}}},
		"lost":    {State: "lost"},
	} {
		if got := (regionList{r}).full(); !strings.Contains(got, " "+want+" ") {
			t.Errorf("want the state %s in:\n%s", want, got)
		}
	}
}

func TestStatusShowsQueueTTFTAndShare(t *testing.T) {
	all := regionList{{ID: "eu-west", State: "ready", Heard: "gossip", Reason: "healthy", Models: []adminapi.Model{
		{Name: "llama", Pods: 2, Slots: 16, InFlight: 16, Queued: 3, TTFT: 120.4, Share: 0.25},
		{Name: "idle", Pods: 1, Slots: 8},
	}}}
	want := []string{
		"REGION STATE HEARD AGO MODEL PODS REQUESTS SLOTS QUEUED TTFT SHARE REASON",
		"eu-west ready gossip 0s llama 2 19 16 3 120ms 25% healthy",
		"idle 1 0 8 0 - 0%",
	}
	got := wordsByLine(all.full())
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStatusShowsFailingAndSlowModels(t *testing.T) {
	got := regionList{{ID: "eu-west", State: "ready", Reason: "healthy", Models: []adminapi.Model{
		{Name: "a", Pods: 1, Failing: 1}, {Name: "b", Pods: 1, Failing: 0.75}, {Name: "c", Pods: 1, Slowdown: 640},
		{Name: "d", Pods: 1, HeldDown: 1, Crashes: 3},
	}}}.full()
	for _, want := range []string{" failing ", "fail or stall requests\n", "recovering: serves 25% of", "slow for like requests: counts as 640 ms farther", "hold-down after 3 crashes"} {
		if !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
}

func TestStatusShowsDeadPodsAndHidesStaleFigures(t *testing.T) {
	got := regionList{
		{ID: "eu", State: "ready", Reason: "healthy", Models: []adminapi.Model{{Name: "a", Pods: 1, States: adminapi.PodCounts{Gone: 1}}, {Name: "b"}}},
		{ID: "us", State: "lost", Heard: "not", Reason: "no status", Models: []adminapi.Model{{Name: "a", Pods: 7, InFlight: 70}}},
	}.full()
	for _, want := range []string{"1 of 2 pods are down", "b 0 0 0 0 - 0% no pod takes requests", "us lost not 0s a - - - - - - no status"} {
		if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
}

func TestStatusListsFindingsOnce(t *testing.T) {
	since := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	got := formatFindings([]adminapi.Finding{
		{Severity: adminapi.Critical, Title: "eu is lost", Since: since, Runbook: "URL"}, {Severity: adminapi.Warning, Title: "a"}, {Severity: adminapi.Info, Title: "note"},
	}, []string{"a", "b"})
	if want := "critical: eu is lost\n  since " + since.Local().Format(timeLayout) + "; URL\nwarning: a\nwarning: b\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStatusListsAliasesBelowTheTable(t *testing.T) {
	all := regionList{{ID: "eu", State: "ready", Models: []adminapi.Model{{Name: "chat", Pods: 1}, {Name: "llama", Pods: 1}}}}
	want := regionList{{ID: "eu", State: "ready", Models: all[0].Models[1:]}}.full() + "\n`chat` is an alias, whose main target is `llama`.\n"
	if got := formatRegions(all, map[string]string{"chat": "llama"}, true); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
