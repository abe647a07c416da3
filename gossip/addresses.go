package gossip

import (
	"encoding/json"
	"net/netip"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
)

// addressKey is the key of the RECORD that holds a director's [Address].
const addressKey = "director/address"

// Address is where a director says that it is. With it, the other members follow a director that has moved, although their
// files name its former address.
type Address struct {
	Gossip netip.AddrPort `json:"gossip"`
	// NameServer holds the addresses of the name server with the director's name, as of the zone's Serial.
	NameServer []netip.Addr `json:"name_server,omitempty"`
	Serial     uint32       `json:"serial"`
	// Rest is a digest of the settings for which that serial stands, without the name servers' addresses.
	Rest uint64 `json:"rest"`
}

// PublishAddress announces this director's address. It fills in a.Gossip.
func (n *Node) PublishAddress(a Address) error {
	a.Gossip = n.addr
	payload, _ := json.Marshal(a) // addresses and numbers always marshal
	return n.Publish(Record{Kind: wire.Kind_RECORD, Key: addressKey, Payload: payload})
}

// Addresses returns what the other directors with a valid certificate have announced, by name. It ignores an earlier
// process, as [Node.reportOf] does.
func (n *Node) Addresses() map[string]Address {
	all := map[string]Address{}
	for origin, r := range n.store.ofDirectors(addressKey) {
		epoch, _ := n.store.versionOf(recordKey{role: fleet.RoleDirector, kind: wire.Kind_KEYS, origin: origin})
		if n.isOwn(fleet.RoleDirector, origin) || r.epoch < epoch || n.validCert(r.keyID) == nil {
			continue
		}
		if a := payloadOf(r.raw, decodeAddress); a != nil {
			all[origin] = *a
		}
	}
	return all
}

func decodeAddress(payload []byte) (*Address, error) {
	a := new(Address)
	if err := json.Unmarshal(payload, a); err != nil {
		return nil, err
	}
	return a, nil
}
