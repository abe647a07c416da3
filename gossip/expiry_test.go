package gossip_test

import (
	"os"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// Members restart with expired certificates. Those with state have their keys at once, and the others wait for the renewal.
func TestStartAfterExpiry(t *testing.T) {
	withGuardedFleet(t, 0, 2, func(f *guardedFleet) {
		members := []string{"ns1", "ns2", "eu/a", "us/a"}
		renewed := map[string]*fleet.Identity{}
		for _, member := range members {
			renewed[member] = f.identity(member)
			c := renewed[member].Cert
			short, err := f.fleet.Issue(fleet.Request{Role: c.Role, Name: c.Name, Grant: c.Grant, Lifetime: time.Hour}, time.Now())
			if err != nil {
				f.t.Fatal(err)
			}
			f.ids[c.Name] = short
		}
		f.start(members...)
		f.makeKeys()
		f.awaitKeys()
		f.kill("ns1")
		f.kill("eu/a")
		f.wipe("ns2", "us/a")
		if err := os.WriteFile(f.file("us/a.stage"), []byte("new\n"), 0o600); err != nil {
			f.t.Fatal(err)
		}
		advance(2 * time.Hour)

		f.start(members...)
		f.expectWaiting("ns2", "us/a")
		if eu := f.procs["eu/a"]; eu.ChangesMissing() != nil || eu.keyState("team")+eu.keyState("leaked") != "validrevoked" {
			f.t.Error("the agent lacks its saved keys")
		}
		if f.procs["us/a"].FleetIsBeingSetUp() {
			f.t.Error("an agent without state may use keys that were revoked")
		}
		if f.procs["ns1"].report("eu/a") != nil {
			f.t.Error("an expired certificate's status was accepted")
		}

		for _, member := range members {
			advance(20 * time.Second)
			if err := f.procs[member].Renew(renewed[member]); err != nil {
				f.t.Fatal(err)
			}
		}
		f.awaitKeys()
		took := f.until(converge, "the fleet has recovered", func() bool {
			return f.allAlive() && f.procs["ns1"].fresh(time.Second, "eu/a", "us/a") && f.procs["ns2"].fresh(time.Second, "eu/a", "us/a")
		})
		f.t.Logf("recovered after %v", took)
	})
}
