package scaffold

import (
	"net/netip"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// Contact is a director or a region, and its gossip port.
type Contact struct {
	Role fleet.Role
	Name string
	// Gossip is HOST:PORT. It is empty if the description has no address for it, as for a region in Kubernetes.
	Gossip string
}

// Contacts returns the fleet's directors and regions.
func (s *Spec) Contacts() (all []Contact) {
	for _, m := range s.Machines() {
		agentPort := uint16(gossipPort)
		if d := m.Director; d != nil {
			all = append(all, Contact{fleet.RoleDirector, d.Name, d.Gossip()})
			agentPort = sharedGossipPort
		}
		if r := m.Region; r != nil {
			region := Contact{Role: fleet.RoleRegion, Name: r.Name}
			if len(r.Addresses) > 0 && s.Deploy != DeployHelm {
				region.Gossip = netip.AddrPortFrom(r.Addresses[0], agentPort).String()
			}
			all = append(all, region)
		}
	}
	return all
}
