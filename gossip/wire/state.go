package wire

import "fmt"

// Limits on protocol messages and push/pull state.
const (
	// MaxState is the maximum push/pull state size in bytes: 1,000 records of 1 KB. It is sent
	// over a stream on join and about every 20 s.
	MaxState = 1 << 20
	// MaxCert is the maximum certificate size in bytes. A typical region certificate takes 600, or 1,500 from an issuer.
	MaxCert = 8 << 10

	// MaxViewed is the maximum number of members in a view, equal to the fleet size limit.
	MaxViewed = 4096
	// MaxMemberState is the highest valid member state in a view.
	MaxMemberState = 4

	maxHeld    = 8192
	maxCerts   = 4096
	maxRevoked = 8   // revocation lists, one per fleet CA
	maxMessage = 512 // size of a small message in bytes; equals memberlist's metadata limit
)

// EncodeState encodes push/pull state. It fails if the result exceeds MaxState.
func EncodeState(s *State) ([]byte, error) {
	return encode("state", s, MaxState)
}

// DecodeState decodes push/pull state. It checks counts and sizes but does not parse envelopes
// or certificates.
func DecodeState(b []byte) (*State, error) {
	return decode("state", b, &State{}, MaxState, func(s *State) error {
		if len(s.GetRevoked()) > maxRevoked {
			return fmt.Errorf("%d lists of revoked certificates, at most %d allowed", len(s.GetRevoked()), maxRevoked)
		}
		if len(s.GetHeld()) > maxHeld || len(s.GetCerts()) > maxCerts {
			return fmt.Errorf("%d records and %d certificates, at most %d and %d allowed", len(s.GetHeld()), len(s.GetCerts()), maxHeld, maxCerts)
		}
		for _, c := range s.GetCerts() {
			if len(c) > MaxCert {
				return fmt.Errorf("certificate of %d bytes, at most %d allowed", len(c), MaxCert)
			}
		}
		for _, h := range s.GetHeld() {
			if len(h.GetEnvelope()) > MaxEnvelope {
				return fmt.Errorf("envelope of %d bytes, at most %d allowed", len(h.GetEnvelope()), MaxEnvelope)
			}
		}
		return nil
	})
}
