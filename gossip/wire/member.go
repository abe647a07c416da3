package wire

import "fmt"

// EncodeMeta encodes member metadata, which must fit in 512 bytes.
func EncodeMeta(m *Meta) ([]byte, error) {
	return encode("member metadata", m, maxMessage)
}

// DecodeMeta decodes member metadata. Unknown roles are preserved.
func DecodeMeta(b []byte) (*Meta, error) {
	return decode("member metadata", b, &Meta{}, maxMessage, func(m *Meta) error {
		switch {
		case m.GetProtocol() == 0:
			return fmt.Errorf("protocol version 0, want 1 or more")
		case m.GetRole() <= Role_ROLE_UNSPECIFIED:
			return fmt.Errorf("no role")
		case len(m.GetKeyId()) != 0 && len(m.GetKeyId()) != keyIDSize:
			return fmt.Errorf("key id of %d bytes, want %d", len(m.GetKeyId()), keyIDSize)
		case len(m.GetRegion()) > 63:
			return fmt.Errorf("region of %d bytes, at most 63 allowed", len(m.GetRegion()))
		}
		return nil
	})
}

// MemberBytes returns the bytes that a member signs to prove its identity; see [Membership].
func MemberBytes(name, addr string, m *Meta) ([]byte, error) {
	unsigned := &Meta{Protocol: m.GetProtocol(), Role: m.GetRole(), Region: m.GetRegion(), KeyId: m.GetKeyId()}
	return encode("membership", &Membership{Name: name, Addr: addr, Meta: unsigned}, unlimited)
}
