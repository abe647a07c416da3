package compat

import (
	"maps"
	"path/filepath"
	"testing"

	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// TestMemberFormats checks rosters and the fleet's stage.
func TestMemberFormats(t *testing.T) {
	for _, r := range releasesSince(v050) {
		r.checkFormat(t, "roster", readRoster)
		r.checkFormat(t, "stage", readStage)
	}
}

func writeMemberFormats(t *testing.T) {
	writeRoster(t)
	writeFile("established.stage", fleetstage.New.Text())
	check(fleetstage.Establish("established.stage"))
}

// writeRoster stores a roster as members send it, and the state of a director that has received it.
func writeRoster(t *testing.T) {
	status := sample[core.Status]()
	leader := status.Models[0].Name
	r := must(roster.New([]roster.Group{
		{Leader: leader, Adapters: true, Followers: []roster.Follower{{Name: "tuned"}}},
		{Leader: leader, Followers: []roster.Follower{*sample[roster.Follower]()}},
	}))
	writeFile("roster", r.Encoded)

	status.Agent, status.Region, status.Protocol, status.Roster = "eu/a", "eu", 1, r.ID
	eu := loadIdentity("eu")
	body := &wire.Body{Kind: wire.Kind_STATUS, Origin: "eu/a", Epoch: 3, Version: 4, Payload: must(wire.EncodeStatus(status))}
	n := restoreNode(t, gossip.Memory{
		Certs:   [][]byte{eu.Cert.DER},
		Records: []gossip.Remembered{{Envelope: must(trust.Seal(eu, body)), Heard: written}},
		Rosters: [][]byte{r.Encoded},
	})
	s := sample[statefile.State]()
	s.Owner, s.Gossip = stateOwner(), n.Memory()
	check(statefile.Save("roster.state", *s))
}

func readRoster(t *testing.T, f *facts) {
	f.add("roster", must(roster.Decode(readFile("roster"))))
	followers := restoreNode(t, must(statefile.Load("roster.state", stateOwner())).Gossip).Followers()
	f.add("restored.hosts", maps.Collect(followers.All()))
	for name := range followers.All() {
		f.add("restored.holders."+string(name), followers.Holders(name))
	}
}

func readStage(t *testing.T, f *facts) {
	f.add("joined", fleetstage.Read(filepath.Join(unpackTree(t, "member.tree"), fleetstage.Name)))
	f.add("established", fleetstage.Read("established.stage"))
}
