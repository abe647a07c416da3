package resume

import "strings"

// overlap is output that the client has, but that is not in the current pod's prompt. The pod must repeat it first.
type overlap struct {
	thought, text string
	mayThink      bool // the reasoning may go on after thought
}

// skipThought returns the part of a piece of reasoning that is new to the client, or false if it does not fit.
func (v *overlap) skipThought(piece string) (rest string, ok bool) {
	rest, ok = skipPrefix(&v.thought, piece)
	return rest, ok && (rest == "" || v.mayThink)
}

// skipText is like skipThought for text, which ends the reasoning. Parsers may drop the white space before such an end.
func (v *overlap) skipText(piece string) (rest string, ok bool) {
	if piece == "" {
		return "", true
	}
	if !isBlank(v.thought) {
		return "", false
	}
	v.thought = ""
	return skipPrefix(&v.text, piece)
}

// allowsCall reports whether a tool call may begin, and if so ends the overlap.
func (v *overlap) allowsCall() bool {
	if isBlank(v.thought) && isBlank(v.text) {
		v.thought, v.text = "", ""
	}
	return v.settled()
}

// settled reports whether everything has been repeated.
func (v *overlap) settled() bool { return v.thought == "" && v.text == "" }

// skipPrefix removes what pending and piece both begin with. ok is false unless that is all of one of them.
func skipPrefix(pending *string, piece string) (rest string, ok bool) {
	n := min(len(*pending), len(piece))
	if piece[:n] != (*pending)[:n] {
		return "", false
	}
	*pending = (*pending)[n:]
	return piece[n:], true
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }
