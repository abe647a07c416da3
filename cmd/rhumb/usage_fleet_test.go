package main

import (
	"encoding/json"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// TestBillOutlivesMachines follows the usage of real daemons from rhumb serve into a fleet, whose disks are then lost.
func TestBillOutlivesMachines(t *testing.T) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // as in TestKeyLifecycle
	defer signal.Reset(syscall.SIGPIPE)
	t.Setenv("RHUMB_AGENT_LINGER", "0s")
	virtualtime.Test(t, func(t *testing.T) {
		l := newLifecycle(t, 1)
		us, eu, jp := l.machines[0], l.machines[1], l.machines[2]
		eu.director, jp.director = "ns2", ""
		token := regexp.MustCompile(`\S{40,}`).FindString(l.mustRun(us, "keys create alice").stdout)
		var served int64
		start := func(machines ...*testMachine) {
			for _, m := range machines {
				l.start(m)
			}
			<-time.After(5 * time.Second)
			for _, m := range l.running() {
				client := l.clientOn(m)
				if got := l.tryToken(client, token); got.status != http.StatusOK {
					t.Fatalf("%s responds with %d", m.region, got.status)
				}
				client.CloseIdleConnections()
				served++
			}
		}
		check := func(when string, wantCode int) {
			t.Helper()
			r := l.run(us, "usage --by key --strict -o json --month "+time.Now().UTC().Format(monthLayout))
			var report usage.Report
			if json.Unmarshal([]byte(r.stdout), &report) != nil || len(report.Rows) != 1 || report.Rows[0].Requests != served || r.code != wantCode {
				t.Fatalf("%s: want %d requests and status %d, got %v", when, served, wantCode, r)
			}
		}

		start(us)
		l.stop(us)
		check("of a stopped gateway", exitOK)
		l.mustRun(us, "backup gateway.zip")
		l.mustRun(us, "restore gateway.zip")
		check("after a restore that changed nothing", exitOK)
		l.loseDisks(us)
		l.mustRun(us, "restore gateway.zip")
		check("of a restored gateway", 1)

		l.admit("init --invite --zone inference.test"+us.initFlags()+eu.initFlags()+jp.initFlags(), l.machines...)
		l.members, l.founded = l.machines, time.Now()
		start(us, eu, jp)
		l.stop(us)
		l.loseDisks(jp)
		l.admit("invite jp", jp)
		start(us, jp)
		check("after an agent was replaced while the director was down", exitOK)

		if r := l.mustRun(us, "retire region jp --force"); !strings.Contains(r.stdout, "collected its usage") {
			t.Errorf("retire region: %v", r)
		}
		l.loseDisks(jp)
		<-time.After(5 * time.Second)
		check("after a retirement", exitOK)

		<-time.After(time.Second)
		l.mustRun(us, "backup fleet.zip")
		l.loseDisks(us, eu)
		l.admit("restore fleet.zip", us, eu)
		l.start(us)
		<-time.After(time.Second)
		check("after a restore", 1) // the time since the backup is named
	})
}

func TestBillOfAStoppedMachine(t *testing.T) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // as in TestKeyLifecycle
	defer signal.Reset(syscall.SIGPIPE)
	virtualtime.Test(t, func(t *testing.T) {
		l := newLifecycle(t, 1)
		us := l.first()
		token := regexp.MustCompile(`\S{40,}`).FindString(l.mustRun(us, "keys create alice").stdout)
		serveOne := func() {
			l.start(us)
			<-time.After(5 * time.Second)
			client := l.clientOn(us)
			l.tryToken(client, token)
			client.CloseIdleConnections()
			l.stop(us)
		}
		serveOne()
		l.admit("init --invite --zone inference.test"+us.initFlags(), us)
		l.members, l.founded = l.machines[:1], time.Now()
		serveOne()

		if _, err := os.Stat(filepath.Join(us.home, "usage.jsonl.totals.d")); err == nil {
			t.Error("the gateway's emptied directory of totals remains")
		}
		saved := filepath.Join(us.home, "member", "director.state.usage")
		if r := l.run(us, "usage"); r.code != 1 || !strings.Contains(r.stderr, saved) {
			t.Errorf("want an error that names %s, got %v", saved, r)
		}
		if r := l.mustRun(us, "usage --strict --by key -o csv "+saved); !strings.Contains(r.stdout, "alice,2,") {
			t.Errorf("want 2 requests, got %v", r)
		}
	})
}
