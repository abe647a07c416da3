package trust

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
)

// Seal signs a body and returns the encoded envelope.
func Seal(id *fleet.Identity, body *wire.Body) ([]byte, error) {
	signed, err := wire.EncodeBody(body)
	if err != nil {
		return nil, err
	}
	return wire.EncodeEnvelope(&wire.Envelope{Body: signed, KeyId: id.Cert.KeyID[:], Sig: id.Sign(fleet.EnvelopeDomain, signed)})
}

// SignOverride returns a signed envelope for gossip.Node.Submit. It sets the override's owner
// to the certificate's name.
func SignOverride(by *fleet.Identity, o override.Override) ([]byte, error) {
	if by.Cert.Role != fleet.RoleOperator {
		return nil, fmt.Errorf("certificate belongs to %s %q; overrides require an operator certificate (rhumb keygen operator NAME)", by.Cert.Role, by.Cert.Name)
	}
	o.Owner = by.Cert.Name
	body, err := wire.EncodeOverride(&o)
	if err != nil {
		return nil, err
	}
	return Seal(by, body)
}
