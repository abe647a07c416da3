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

// panicLogger logs each panic location only once, because a client can repeat the offending query
// thousands of times per second.
type panicLogger struct {
	seen sync.Map // keyed by code location
}

// log logs the location of a panic. The panic value may contain query data or a secret, so it is
// included only for runtime errors, whose text has just types and indices.
func (p *panicLogger) log(log *slog.Logger, fault any) {
	location := panicLocation()
	if _, again := p.seen.LoadOrStore(location, true); again {
		return
	}
	what := fmt.Sprintf("%T", fault)
	if err, ok := fault.(runtime.Error); ok {
		what = err.Error()
	}
	log.Error("recovered from a panic while answering a query; further panics at this location are counted but not logged", "at", location, "panic", what)
}

// panicLocation returns the function and line that panicked: the first stack frame below the
// runtime's panic frames. It must be called while a deferred function is handling the panic.
func panicLocation() string {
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

// servfail builds a SERVFAIL reply from the parsed header and question, with an empty OPT record. It
// runs after a panic, so it avoids the normal packing code. It returns nil for messages that must
// not be answered.
func (q *query) servfail(buf, wire []byte) []byte {
	if len(wire) < headerSize || isResponse(wire) {
		return nil
	}
	bits := binary.BigEndian.Uint16(wire[2:])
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
		// An OPT record: the root as owner, the type, a 1232-octet UDP size, extended rcode 0,
		// version 0, the flags and no options.
		reply = append(reply, 0, 0, byte(dns.TypeOPT), 1232>>8, 1232&0xFF, 0, 0, flags, 0, 0, 0)
	}
	return reply
}
