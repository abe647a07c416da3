package dnsserver

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// FuzzHandle sends arbitrary input to signed and unsigned zones. The handler must not panic, must
// drop non-queries, and otherwise must return a valid reply within the size limit that echoes the
// ID, opcode and question.
func FuzzHandle(f *testing.F) {
	subnet := option(dns.EDNS0SUBNET, 0, 1, 24, 0, 81, 2, 69)
	for _, seed := range []raw{
		{qtype: dns.TypeSOA},
		{name: "LLama.example.test.", qtype: dns.TypeA, opt: optRecord(4096, 0, 1<<15, option(3), subnet)},
		{name: "llama.example.test.", qtype: dns.TypeA, opt: optRecord(1232, 0, 1<<15, option(dns.EDNS0COOKIE, 1, 2, 3, 4, 5, 6, 7, 8))},
		{name: "lLAMA.example.test.", qtype: dns.TypeAAAA, opt: optRecord(1232, 0, 0, subnet, option(dns.EDNS0COOKIE, append([]byte{8: 1}, make([]byte, 15)...)...))},
		{name: "huge.example.test.", qtype: dns.TypeA, opt: optRecord(512, 0, 0, subnet)},
		{name: "x.wild.example.test.", qtype: dns.TypeTXT},
		{name: "_why.example.test.", qtype: dns.TypeANY},
		{name: `a\.b\\c\000.example.test.`, qtype: dns.TypeA},
		{name: "www.example.org.", qtype: dns.TypeA, opt: optRecord(0, 0, 0)},
		{qtype: dns.TypeNS, opt: optRecord(1232, 1, 0)},
		{bare: true, bits: 15 << 11},
		{qtype: dns.TypeA, counts: [4]uint16{1, 0, 0, 2}, opt: append(optRecord(1232, 0, 0), 0xC0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 0)},
	} {
		f.Add(seed.wire())
	}
	signed, _ := newSignedHandler(f)
	handlers := []*handler{newHandler(f), signed}
	buf := scratch()
	source := netip.MustParseAddr("2001:db8::9")
	f.Fuzz(func(t *testing.T, wire []byte) {
		sent := bytes.Clone(wire)
		for i := range 2 * len(handlers) {
			h, via := handlers[i/2], transport(i%2)
			before := panicked(h)
			got := h.handle(buf, wire, source, via)
			if !bytes.Equal(wire, sent) {
				t.Fatal("the handler modified the query")
			}
			if panicked(h) != before && !isPanicQuery(wire) {
				t.Fatal("panic")
			}
			if len(wire) < headerSize || wire[2]&0x80 != 0 {
				if got != nil {
					t.Fatalf("reply %x to a non-query", got)
				}
				continue
			}
			if got != nil {
				checkReply(t, h, wire, got, via)
			}
		}
	})
}

// FuzzCopies checks that the fast and slow paths give identical replies, for signed and unsigned
// zones.
func FuzzCopies(f *testing.F) {
	subnet, cookie := option(dns.EDNS0SUBNET, 0, 1, 24, 0, 81, 2, 69), option(dns.EDNS0COOKIE, 1, 2, 3, 4, 5, 6, 7, 8)
	for _, seed := range []raw{
		{name: "llama.example.test.", qtype: dns.TypeA},
		{name: "LLama.example.test.", qtype: dns.TypeAAAA, bits: rd | cd, opt: optRecord(4096, 0, doBit, subnet)},
		{name: "llama.example.test.", qtype: dns.TypeHTTPS, opt: optRecord(1232, 0, doBit, cookie, subnet)},
		{name: "example.test.", qtype: dns.TypeDNSKEY, opt: optRecord(1232, 0, doBit|coBit, cookie)},
		{name: "v4only.example.test.", qtype: dns.TypeAAAA, opt: optRecord(512, 0, 0, subnet, subnet)},
		{name: "many.example.test.", qtype: dns.TypeA, opt: optRecord(1232, 0, 0, option(dns.EDNS0SUBNET, 0, 2, 0, 0))},
		{name: "several.example.test.", qtype: dns.TypeA, opt: optRecord(1232, 0, doBit, subnet)},
		{name: "stale.example.test.", qtype: dns.TypeA, opt: optRecord(1232, 0, 0, option(dns.EDNS0NSID))},
		{name: "wide.example.test.", qtype: dns.TypeA, opt: optRecord(1232, 0, 0, option(dns.EDNS0SUBNET, 0, 2, 56, 0, 0x20, 1, 0xd, 0xb8, 0, 0xe, 1))},
		{name: "example.test.", qtype: dns.TypeANY},
		{name: "mail.example.test.", qtype: dns.TypeA},
	} {
		f.Add(seed.wire())
	}
	keys, _ := newSigningKey(f, dns.ED25519) // deterministic signatures
	opts := testOptions()
	opts.Zone.Keys = keys
	signed, err := New(opts)
	if err != nil {
		f.Fatal(err)
	}
	handlers := []*handler{newHandler(f), signed.handler}
	buf, copied, worker := scratch(), scratch(), newWorkerState(1)
	source := netip.MustParseAddr("2001:db8::9")
	f.Fuzz(func(t *testing.T, wire []byte) {
		for _, h := range handlers {
			want := h.handle(buf, wire, source, overUDP)
			for i := range 3 { // first use, template built, template reused
				if got := h.handleWith(worker, copied, wire, source, overUDP); !bytes.Equal(got, want) {
					t.Fatalf("reply %d to %x is\n%x, the slow path gives\n%x", i, wire, got, want)
				}
			}
		}
	})
}

func panicked(h *handler) int {
	n := 0
	for range h.panics.seen.Range {
		n++
	}
	return n
}

// isPanicQuery reports whether the query may be for a name at which the test's
// Answerer panics.
func isPanicQuery(wire []byte) bool {
	lower := bytes.ToLower(wire)
	return bytes.Contains(lower, []byte("panic")) || bytes.Contains(lower, []byte("index"))
}

// checkReply checks the invariants of every reply.
func checkReply(t *testing.T, h *handler, wire, got []byte, via transport) {
	t.Helper()
	var q query
	parsed := q.parse(wire)
	q.decodeName()
	limit := dns.MaxMsgSize
	if via == overUDP {
		limit = q.edns.limit(h.payload)
	}
	if len(got) > limit {
		t.Fatalf("%d octets, limit %d", len(got), limit)
	}
	bits, sentBits := binary.BigEndian.Uint16(got[2:]), binary.BigEndian.Uint16(wire[2:])
	if !bytes.Equal(got[:2], wire[:2]) || bits&qr == 0 || opcode(bits) != opcode(sentBits) || bits&(ra|z|ad) != 0 {
		t.Fatalf("header %x for %x", got[:4], wire[:4])
	}
	if opcode(sentBits) != dns.OpcodeQuery {
		if len(got) != headerSize || bits&(aa|tc|rd|cd) != 0 {
			t.Fatalf("reply %x to another opcode", got)
		}
		return
	}
	if (bits^sentBits)&(rd|cd) != 0 {
		t.Fatalf("RD or CD of %#04x not as in %#04x", bits, sentBits)
	}
	var msg dns.Msg
	if err := msg.Unpack(got); err != nil {
		t.Fatalf("unreadable reply %x: %v", got, err)
	}
	if (parsed != nil) != (msg.Rcode == dns.RcodeFormatError) && q.qtype != dns.TypeNXNAME {
		t.Fatalf("parse says %v, reply %s", parsed, dns.RcodeToString[msg.Rcode])
	}
	if q.question != nil && (len(msg.Question) != 1 || !bytes.Equal(got[headerSize:headerSize+len(q.question)], q.question)) {
		t.Fatalf("question of %x not that of %x", got, wire)
	}
	opt := msg.IsEdns0()
	if (opt != nil) != q.edns.present {
		t.Fatalf("OPT in reply %t, in query %t", opt != nil, q.edns.present)
	}
	if subnet := subnetOf(t, got); subnet != nil && (!q.edns.hasECS || !bytes.Equal(subnet[:3], q.edns.ecs.raw[:3]) || !bytes.Equal(subnet[4:], q.edns.ecs.raw[4:])) {
		t.Fatalf("client subnet %x for %x", subnet, q.edns.ecs.raw)
	}
	if parsed == nil {
		// The DNS library must decode the same name as the strict parser.
		name, end, err := dns.UnpackDomainName(wire, headerSize)
		if err != nil || name != q.name || end != headerSize+len(q.question)-4 {
			t.Fatalf("name %q, the library says %q, %v", q.name, name, err)
		}
	}
}

// FuzzECS checks that any accepted client-subnet option re-encodes to the same octets.
func FuzzECS(f *testing.F) {
	f.Add([]byte{0, 1, 24, 0, 81, 2, 69})
	f.Add([]byte{0, 2, 56, 0, 0x20, 1, 0x0d, 0xb8, 0, 0x0e, 0})
	f.Add([]byte{0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := parseECS(data)
		if err != nil {
			return
		}
		if !e.client.IsValid() {
			if len(data) != 4 || data[2] != 0 || data[3] != 0 {
				t.Fatalf("%x has no client", data)
			}
			return
		}
		family := uint16(1)
		if e.client.Addr().Is6() {
			family = 2
		}
		bits := e.client.Bits()
		again := append(binary.BigEndian.AppendUint16(nil, family), byte(bits), 0)
		again = append(again, e.client.Masked().Addr().AsSlice()[:(bits+7)/8]...)
		if !bytes.Equal(again, data) {
			t.Fatalf("%x read as %s, which is %x", data, e.client, again)
		}
	})
}

// scriptedConn is a connection that delivers fixed input in small chunks, half-closes, and records the
// output.
type scriptedConn struct {
	net.Conn
	in    io.Reader
	piece int

	mu     sync.Mutex
	out    []byte // under mu
	closed bool   // under mu
}

func (c *scriptedConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	return c.in.Read(p[:min(len(p), c.piece)])
}

func (c *scriptedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	c.out = append(c.out, p...)
	return len(p), nil
}

func (c *scriptedConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return nil
}

func (c *scriptedConn) SetReadDeadline(time.Time) error  { return nil }
func (c *scriptedConn) SetWriteDeadline(time.Time) error { return nil }

// FuzzStream sends an arbitrarily chunked TCP stream. Every complete query before the first invalid
// frame must get exactly the handler's reply, and no slots may leak.
func FuzzStream(f *testing.F) {
	soa, big := raw{id: 1, qtype: dns.TypeSOA}.wire(), raw{id: 2, name: "big.example.test.", qtype: dns.TypeTXT}.wire()
	response := bytes.Clone(soa)
	response[2] |= 0x80
	for _, seed := range [][]byte{
		frame(soa), append(frame(soa), frame(big)...), append(frame(response), frame(big)...), frame(soa)[:7],
		append(frame(raw{id: 3, name: "unready.example.test.", qtype: dns.TypeA}.wire()), frame(soa)...),
		append(frame(soa[:11]), frame(soa)...), append(frame(make([]byte, 9000)), frame(soa)...), bytes.Repeat(frame(soa), 40), {0, 0}, {255, 255},
		frame(raw{bare: true, bits: 15 << 11}.wire()),
	} {
		f.Add(seed, byte(len(seed)))
	}
	s, err := New(testOptions())
	if err != nil {
		f.Fatal(err)
	}
	source, buf := netip.MustParseAddr("2001:db8::9"), scratch()
	f.Fuzz(func(t *testing.T, stream []byte, piece byte) {
		queries := framesOf(stream, maxTCPQuery)
		want, quiet := map[string]int{}, false
		for _, q := range queries {
			reply := s.handler.handle(buf, q, source, overTCP)
			if reply != nil {
				want[string(frame(reply))]++
			}
			quiet = quiet || reply == nil && !isResponse(q)
		}
		conn := &scriptedConn{in: bytes.NewReader(stream), piece: 1 + int(piece)}
		c := &tcpConn{server: s, conn: conn, via: overTCP, client: source, slots: make(chan struct{}, s.limits.TCPPipeline)}
		reason := c.serve()
		if len(c.slots) != 0 || len(s.tcpSlots) != 0 || len(c.pending) != 0 || c.sending || !conn.closed {
			t.Fatalf("%d and %d slots, %d replies are left", len(c.slots), len(s.tcpSlots), len(c.pending))
		}
		for _, reply := range framesOf(conn.out, dns.MaxMsgSize) {
			key := string(frame(reply))
			if want[key]--; want[key] < 0 {
				t.Fatalf("reply %x to nothing in %x", reply, stream)
			}
			if want[key] == 0 {
				delete(want, key)
			}
		}
		if quiet != (reason == closedUnready) || !quiet && (len(want) > 0 || reason != closedDone) {
			t.Fatalf("%d of %d queries are not answered, then %q", len(want), len(queries), reason)
		}
	})
}

// framesOf splits a stream into messages (RFC 1035 section 4.2.2), stopping at the first
// incomplete, short or oversized one.
func framesOf(stream []byte, longest int) (messages [][]byte) {
	for len(stream) >= 2 {
		n := int(binary.BigEndian.Uint16(stream))
		if n < headerSize || n > longest || len(stream) < 2+n {
			break
		}
		messages, stream = append(messages, stream[2:2+n]), stream[2+n:]
	}
	return messages
}
