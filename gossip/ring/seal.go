package ring

import (
	"crypto/ecdh"
	"crypto/hpke"
	"fmt"
)

// Box is a per-process key pair for receiving gossip keys. New keys are
// encrypted to it, so that someone who has stolen a gossip key cannot read its
// replacement.
type Box struct{ key hpke.PrivateKey }

// NewBox generates a key pair.
func NewBox() (*Box, error) {
	key, err := hpke.DHKEM(ecdh.X25519()).GenerateKey()
	if err != nil {
		return nil, fmt.Errorf("generate HPKE key pair: %w", err)
	}
	return &Box{key}, nil
}

// Public returns the public key for [Seal]. It must be distributed in a signed record.
func (b *Box) Public() []byte { return b.key.PublicKey().Bytes() }

// purpose returns the HPKE info string, which binds a sealed key to its use and recipient.
func purpose(member string) []byte { return []byte("rhumb gossip key for " + member) }

// Open decrypts a secret that was sealed for member.
func (b *Box) Open(member string, sealed []byte) (Secret, error) {
	text, err := hpke.Open(b.key, hpke.HKDFSHA256(), hpke.AES256GCM(), purpose(member), sealed)
	if err != nil || len(text) != Size {
		return Secret{}, fmt.Errorf("cannot decrypt the gossip key sealed for %q: it is corrupt or predates a restart", member)
	}
	return Secret(text), nil
}

// Seal encrypts a secret to a member's public key with HPKE (RFC 9180).
func Seal(s Secret, member string, public []byte) ([]byte, error) {
	to, err := hpke.DHKEM(ecdh.X25519()).NewPublicKey(public)
	if err != nil {
		return nil, fmt.Errorf("seal a key for %q: %w", member, err)
	}
	return hpke.Seal(to, hpke.HKDFSHA256(), hpke.AES256GCM(), purpose(member), s[:])
}
