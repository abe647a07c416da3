package dnsserver

import (
	"encoding/binary"
	"net/netip"

	"github.com/miekg/dns"
)

// These are the IANA address family numbers (RFC 7871 section 6). Family 0 is nonstandard, but dig
// sends it for "+subnet=0", with a source prefix length of 0, and other name servers accept it.
const (
	familyNone = 0
	familyIPv4 = 1
	familyIPv6 = 2
)

// ecsHeader is the combined size of FAMILY, SOURCE PREFIX-LENGTH and SCOPE PREFIX-LENGTH. ecsScope
// is the offset of the last of these.
const (
	ecsHeader = 4
	ecsScope  = 3
)

// ecs is a query's client-subnet option (RFC 7871).
type ecs struct {
	raw []byte // option data; aliases the query buffer
	//  client is the subnet. It is the zero Prefix if SOURCE PREFIX-LENGTH is 0, which means that the
	// resolver withheld the client's address.
	client netip.Prefix
}

// parseECS parses the raw data of a client-subnet option. RFC 7871 section 6 requires FORMERR if the
// address has the wrong length for SOURCE PREFIX-LENGTH, or has bits set beyond that length. The option
// is parsed here because a decoder that pads the address to full length would hide such errors.
func parseECS(data []byte) (ecs, error) {
	if len(data) < ecsHeader {
		return ecs{}, errFormat
	}
	source, scope, address := int(data[2]), data[ecsScope], data[ecsHeader:]
	if scope != 0 || len(address) != (source+7)/8 {
		return ecs{}, errFormat
	}
	var full [16]byte
	copy(full[:], address)
	var addr netip.Addr
	switch binary.BigEndian.Uint16(data) {
	case familyNone:
	case familyIPv4:
		addr = netip.AddrFrom4([4]byte(full[:4]))
	case familyIPv6:
		addr = netip.AddrFrom16(full)
	default:
		return ecs{}, errFormat
	}
	if source > addr.BitLen() {
		return ecs{}, errFormat
	}
	if source == 0 {
		return ecs{raw: data}, nil
	}
	if past := address[len(address)-1] << (1 + (source-1)%8); past != 0 { // bits beyond SOURCE
		return ecs{}, errFormat
	}
	return ecs{raw: data, client: netip.PrefixFrom(addr, source)}, nil
}

// option returns the reply's option, which echoes FAMILY, SOURCE and ADDRESS and sets the scope
// (RFC 7871 section 7.2.1).
func (e ecs) option(scope uint8) dns.EDNS0 {
	data := append([]byte(nil), e.raw...)
	data[ecsScope] = e.scope(scope)
	return &dns.EDNS0_LOCAL{Code: dns.EDNS0SUBNET, Data: data}
}

// scope clamps the Answerer's scope to the address length. It returns 0 if the query withheld the
// client's address.
func (e ecs) scope(lookedUp uint8) uint8 {
	if !e.client.IsValid() {
		return 0
	}
	return min(lookedUp, uint8(e.client.Addr().BitLen()))
}
