// Package jsontext scans JSON text (RFC 8259) without decoding or copying it. The gateway scans every
// prompt and every event, and nearly all of their bytes are in strings, so strings are scanned eight
// bytes at a time, or 64 with AVX2. Without AVX2, a request with 400 kB of code takes 1.5 times the CPU time.
package jsontext

import (
	"encoding/binary"
	"math/bits"
)

const (
	ones  = 0x0101010101010101
	highs = 0x8080808080808080
)

// special returns a mask whose lowest set bit is in the first byte of word that is a quote, a backslash
// or a control character. It is 0 if there is none.
func special(word uint64) uint64 {
	// A byte's high bit is set by the subtraction if the byte is less than the value subtracted. Flipping
	// bit 1 turns a quote into 0x20 and leaves control characters below that, so one test finds both.
	return (((word ^ ones*2) - ones*0x21) | ((word ^ ones*'\\') - ones)) &^ word & highs
}

// escapes has the length of each escape sequence, by the byte after its backslash.
var escapes = [256]uint8{'"': 2, '\\': 2, '/': 2, 'b': 2, 'f': 2, 'n': 2, 'r': 2, 't': 2, 'u': 6}

// StringRun returns the length of the longest prefix of p that is valid content of a string. It stops at
// a quote, a control character, or an escape sequence that is invalid or incomplete. It does not check
// the UTF-8 encoding.
func StringRun(p []byte) int {
	n := 0
	for {
		for n+8 <= len(p) {
			if mask := special(binary.LittleEndian.Uint64(p[n:])); mask != 0 {
				n += bits.TrailingZeros64(mask) / 8
				goto found
			}
			if n += 8; hasVectors && len(p)-n > 64 {
				n += skipPlain(p[n:])
			}
		}
		for n < len(p) && p[n] != '"' && p[n] != '\\' && p[n] >= ' ' {
			n++
		}
	found:
		if n+1 >= len(p) || p[n] != '\\' {
			return n
		}
		switch size := escapes[p[n+1]]; {
		case size == 2:
			n += 2
		case size == 6 && n+6 <= len(p) && isHex(p[n+2]) && isHex(p[n+3]) && isHex(p[n+4]) && isHex(p[n+5]):
			n += 6
		default:
			return n
		}
	}
}

func isHex(c byte) bool { return isDigit(c) || c|0x20 >= 'a' && c|0x20 <= 'f' }

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// The following functions take an offset in text, and return the offset after what they skip. That is
// -1 if the text there is invalid.

// SkipSpace skips any white space. It returns a negative offset unchanged.
func SkipSpace(text []byte, at int) int {
	for at >= 0 && at < len(text) && (text[at] == ' ' || text[at] == '\t' || text[at] == '\r' || text[at] == '\n') {
		at++
	}
	return at
}

// Skip skips any white space and then the byte c.
func Skip(text []byte, at int, c byte) int {
	if at = SkipSpace(text, at); at < 0 || at == len(text) || text[at] != c {
		return -1
	}
	return at + 1
}

// SkipString skips any white space and then a string.
func SkipString(text []byte, at int) int {
	if at = Skip(text, at, '"'); at < 0 {
		return -1
	}
	if at += StringRun(text[at:]); at == len(text) || text[at] != '"' {
		return -1
	}
	return at + 1
}

// maxDepth bounds the nesting of values, and thus the stack. Python's parser fails near the same depth.
const maxDepth = 1000

// SkipValue skips any white space and then a value.
func SkipValue(text []byte, at int) int { return skipValue(text, at, maxDepth) }

func skipValue(text []byte, at, depth int) int {
	if at = SkipSpace(text, at); at < 0 || at == len(text) || depth == 0 {
		return -1
	}
	switch c := text[at]; c {
	case '"':
		return SkipString(text, at)
	case '{', '[':
		end := c + 2 // the closing bracket
		if after := Skip(text, at+1, end); after >= 0 {
			return after
		}
		for next := at + 1; next >= 0; next = Skip(text, at, ',') {
			if c == '{' {
				next = Skip(text, SkipString(text, next), ':')
			}
			at = skipValue(text, next, depth-1)
		}
		return Skip(text, at, end)
	case 't':
		return skipWord(text, at, "true")
	case 'f':
		return skipWord(text, at, "false")
	case 'n':
		return skipWord(text, at, "null")
	default:
		return skipNumber(text, at)
	}
}

func skipWord(text []byte, at int, word string) int {
	if end := at + len(word); end <= len(text) && string(text[at:end]) == word {
		return end
	}
	return -1
}

func skipNumber(text []byte, at int) int {
	has := func(a, b byte) bool { return at >= 0 && at < len(text) && (text[at] == a || text[at] == b) }
	if has('-', '-') {
		at++
	}
	if has('0', '0') {
		at++
	} else {
		at = skipDigits(text, at)
	}
	if has('.', '.') {
		at = skipDigits(text, at+1)
	}
	if has('e', 'E') {
		if at++; has('+', '-') {
			at++
		}
		at = skipDigits(text, at)
	}
	return at
}

// skipDigits skips at least one digit.
func skipDigits(text []byte, from int) int {
	at := from
	for at < len(text) && isDigit(text[at]) {
		at++
	}
	if at == from {
		return -1
	}
	return at
}
