package wire

import "fmt"

// Limits on KEYS and KEYRING records.
const (
	// MaxKeys is the maximum number of gossip keys per member. Rotation needs three.
	MaxKeys = 8
	// MaxGone is the maximum number of removed keys listed in a keyring update.
	MaxGone = 16
	// MaxSealed is the maximum number of sealed keys (gossip keys encrypted for
	// one member) per record, which keeps the record below [MaxPayload]. Further
	// keys go in the next record.
	MaxSealed = 256

	boxSize   = 32  // X25519, RFC 7748
	maxSealed = 128 // a sealed 32-byte key takes 80 bytes
)

// EncodeKeys validates and encodes a KEYS payload.
func EncodeKeys(k *Keys) ([]byte, error) {
	return encode("keys", k, unlimited, checkKeys)
}

// DecodeKeys reads the payload of a KEYS body.
func DecodeKeys(b []byte) (*Keys, error) {
	return decode("keys", b, &Keys{}, maxMessage, checkKeys)
}

func checkKeys(k *Keys) error {
	switch {
	case len(k.GetHeld()) == 0 || len(k.GetHeld()) > MaxKeys || len(k.GetKept()) > MaxKeys:
		return fmt.Errorf("%d gossip keys are installed and %d persisted; want 1 to %d installed", len(k.GetHeld()), len(k.GetKept()), MaxKeys)
	case len(k.GetBox()) != boxSize:
		return fmt.Errorf("public key of %d bytes, want %d", len(k.GetBox()), boxSize)
	}
	return nil
}

// EncodeKeyring validates and encodes a KEYRING payload.
func EncodeKeyring(k *Keyring) ([]byte, error) {
	return encode("keyring", k, unlimited, checkKeyring)
}

// DecodeKeyring decodes the payload of a KEYRING body. It does not decrypt the
// sealed keys.
func DecodeKeyring(b []byte) (*Keyring, error) {
	return decode("keyring", b, &Keyring{}, MaxPayload, checkKeyring)
}

func checkKeyring(k *Keyring) error {
	if len(k.GetGone()) > MaxGone || len(k.GetSealed()) > MaxSealed {
		return fmt.Errorf("%d keys removed and %d sealed (encrypted for a member), at most %d and %d allowed", len(k.GetGone()), len(k.GetSealed()), MaxGone, MaxSealed)
	}
	for _, s := range k.GetSealed() {
		if err := checkOrigin(s.GetTo()); err != nil {
			return fmt.Errorf("sealed key: %w", err)
		}
		if len(s.GetKey()) > maxSealed {
			return fmt.Errorf("sealed key of %d bytes, at most %d allowed", len(s.GetKey()), maxSealed)
		}
	}
	return nil
}
