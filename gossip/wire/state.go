package wire

import (
	"fmt"

	"google.golang.org/protobuf/proto"
)

// Bounds on the small messages and on the state of a push/pull.
const (
	// MaxState is the most bytes of a push/pull's state: 1,000 records of 1 KB.
	// A push/pull happens every 20 s or so and when joining, over one stream.
	MaxState = 1 << 20
	// MaxCert is the most bytes of a certificate. One of a region with a few
	// endpoints has about 600.
	MaxCert = 8 << 10

	// MaxViewed is the most members of a view, as many as a fleet has.
	MaxViewed = 4096
	// MaxMemberState is the last of the states in a view.
	MaxMemberState = 4

	maxHeld    = 8192
	maxCerts   = 4096
	maxRevoked = 8   // lists, one of each fleet key
	maxMessage = 512 // meta and certificate requests; memberlist's bound on meta
)

// EncodeState gives the bytes of a push/pull's state. Its writer keeps it within
// MaxState.
func EncodeState(s *State) ([]byte, error) {
	b, err := order.Marshal(s)
	if err != nil {
		return nil, fmt.Errorf("encode state: %w", err)
	}
	if len(b) > MaxState {
		return nil, fmt.Errorf("encode state: %d bytes, at most %d allowed", len(b), MaxState)
	}
	return b, nil
}

// DecodeState reads a push/pull's state: counts and sizes are checked, the
// envelopes and certificates in it are not looked into.
func DecodeState(b []byte) (*State, error) {
	if len(b) > MaxState {
		return nil, fmt.Errorf("decode state: %d bytes, at most %d allowed", len(b), MaxState)
	}
	s := &State{}
	if err := proto.Unmarshal(b, s); err != nil {
		return nil, fmt.Errorf("decode state: %w", err)
	}
	if len(s.GetRevoked()) > maxRevoked {
		return nil, fmt.Errorf("decode state: %d lists of revoked certificates, at most %d allowed", len(s.GetRevoked()), maxRevoked)
	}
	if len(s.GetHeld()) > maxHeld || len(s.GetCerts()) > maxCerts {
		return nil, fmt.Errorf("decode state: %d records and %d certificates, at most %d and %d allowed", len(s.GetHeld()), len(s.GetCerts()), maxHeld, maxCerts)
	}
	for _, c := range s.GetCerts() {
		if len(c) > MaxCert {
			return nil, fmt.Errorf("decode state: certificate of %d bytes, at most %d allowed", len(c), MaxCert)
		}
	}
	for _, h := range s.GetHeld() {
		if len(h.GetEnvelope()) > MaxEnvelope {
			return nil, fmt.Errorf("decode state: envelope of %d bytes, at most %d allowed", len(h.GetEnvelope()), MaxEnvelope)
		}
	}
	return s, nil
}

func decodeSmall(b []byte, m proto.Message, what string) error {
	if len(b) > maxMessage {
		return fmt.Errorf("decode %s: %d bytes, at most %d allowed", what, len(b), maxMessage)
	}
	if err := proto.Unmarshal(b, m); err != nil {
		return fmt.Errorf("decode %s: %w", what, err)
	}
	return nil
}
