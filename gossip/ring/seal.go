package ring

import (
	"crypto/ecdh"
	"crypto/hpke"
	"crypto/rand"
	"fmt"
)

// Box is where a member gets keys from others, so that who has stolen the last key does
// not learn the next. Its private part lives as long as the process.
type Box struct{ key hpke.PrivateKey }

// NewBox makes a box.
func NewBox() (*Box, error) {
	private, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate HPKE key pair: %w", err)
	}
	key, err := hpke.NewDHKEMPrivateKey(private)
	if err != nil {
		return nil, fmt.Errorf("generate HPKE key pair: %w", err)
	}
	return &Box{key}, nil
}

// Public is what others seal with. It must reach them signed.
func (b *Box) Public() []byte { return b.key.PublicKey().Bytes() }

// purpose binds a sealed key to its use and to who it is for.
func purpose(member string) []byte { return []byte("rhumb gossip key for " + member) }

// Open reads a secret that was sealed for a member.
func (b *Box) Open(member string, sealed []byte) (Secret, error) {
	text, err := hpke.Open(b.key, hpke.HKDFSHA256(), hpke.AES256GCM(), purpose(member), sealed)
	if err != nil || len(text) != Size {
		return Secret{}, fmt.Errorf("cannot decrypt the gossip key sealed for %q: it is corrupt or predates a restart", member)
	}
	return Secret(text), nil
}

// Seal makes a secret readable for the member whose box has that public part, and for
// nobody else (HPKE, RFC 9180).
func Seal(s Secret, member string, public []byte) ([]byte, error) {
	point, err := ecdh.X25519().NewPublicKey(public)
	if err != nil {
		return nil, fmt.Errorf("seal a key for %q: %w", member, err)
	}
	to, err := hpke.NewDHKEMPublicKey(point)
	if err != nil {
		return nil, fmt.Errorf("seal a key for %q: %w", member, err)
	}
	return hpke.Seal(to, hpke.HKDFSHA256(), hpke.AES256GCM(), purpose(member), s[:])
}
