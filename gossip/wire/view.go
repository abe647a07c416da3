package wire

import (
	"fmt"
	"slices"
)

// MemberHash returns the hash that identifies a member in a view.
func MemberHash(name string) uint32 { return hash32(name) }

// EncodeView validates and encodes a VIEW payload.
func EncodeView(v *View) ([]byte, error) {
	return encode("membership view", v, unlimited, checkView)
}

// DecodeView reads the payload of a VIEW body.
func DecodeView(b []byte) (*View, error) {
	return decode("membership view", b, &View{}, MaxPayload, checkView)
}

func checkView(v *View) error {
	switch n := len(v.GetMembers()); {
	case n > MaxViewed:
		return fmt.Errorf("%d members, at most %d allowed", n, MaxViewed)
	case len(v.GetStates()) != n || len(v.GetAges()) != n:
		return fmt.Errorf("%d members, %d states and %d ages, want equal counts", n, len(v.GetStates()), len(v.GetAges()))
	case !ascends(v.GetMembers()):
		return fmt.Errorf("member hashes are not in order; they must be strictly ascending")
	case slices.ContainsFunc(v.GetStates(), func(s uint32) bool { return s == 0 || s > MaxMemberState }):
		return fmt.Errorf("member state must be between 1 and %d", MaxMemberState)
	}
	return nil
}
