package dnsserver

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"

	"github.com/miekg/dns"
)

// panics logs each kind of panic once: a query that panics can be sent a
// thousand times a second.
type panics struct {
	mu   sync.Mutex
	seen map[string]bool // by place in the code, under mu
}

// log reports where a panic came from. Its value may hold a piece of a query
// or a secret, so only an error of the Go runtime is quoted: its text has
// types and indices and no data.
func (p *panics) log(log *slog.Logger, fault any) {
	place := panicPlace()
	p.mu.Lock()
	again := p.seen[place]
	if p.seen == nil {
		p.seen = make(map[string]bool)
	}
	p.seen[place] = true
	p.mu.Unlock()
	if again {
		return
	}
	what := fmt.Sprintf("%T", fault)
	if err, ok := fault.(runtime.Error); ok {
		what = err.Error()
	}
	log.Error("recovered from a panic while answering a query; further panics at this location are counted but not logged", "at", place, "panic", what)
}

// panicPlace returns the function and line that panicked: the first frame
// below the runtime's, called from within a recovering deferred function.
func panicPlace() string {
	pcs := make([]uintptr, 32)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs)])
	panicking := false
	for {
		frame, more := frames.Next()
		inRuntime := strings.HasPrefix(frame.Function, "runtime.")
		if panicking && !inRuntime {
			return fmt.Sprintf("%s:%d", frame.Function, frame.Line)
		}
		panicking = panicking || inRuntime
		if !more {
			return "unknown"
		}
	}
}

// failure returns SERVFAIL made from nothing but what was parsed: header,
// question and an empty OPT. It is the reply after a panic, so it relies on
// no other code; for a message that is never answered it is nil.
func (q *query) failure(buf, wire []byte) []byte {
	if len(wire) < headerSize {
		return nil
	}
	bits := binary.BigEndian.Uint16(wire[2:])
	if bits&bitQR != 0 {
		return nil
	}
	reply := headerOnly(buf, wire, dns.RcodeServerFailure)
	if opcode(bits) != dns.OpcodeQuery {
		return reply
	}
	binary.BigEndian.PutUint16(reply[2:], bitQR|bits&(bitRD|bitCD)|dns.RcodeServerFailure)
	if q.question != nil {
		reply[5] = 1
		reply = append(reply, q.question...)
	}
	if q.edns.present {
		reply[11] = 1
		flags := byte(0)
		if q.edns.do {
			flags = doBit >> 8
		}
		// Root owner, type 41, payload 1232, version 0, flags, no options.
		reply = append(reply, 0, 0, byte(dns.TypeOPT), 1232>>8, 1232&0xFF, 0, 0, flags, 0, 0, 0)
	}
	return reply
}
