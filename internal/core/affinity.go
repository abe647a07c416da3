package core

import (
	"fmt"
	"slices"
	"strings"
)

// Affinity selects the request attribute used for session affinity: requests
// with equal values go to the same pod. The zero value means no affinity.
type Affinity struct {
	// By is header, cookie, key (the API key ID), uri, client or prompt (a
	// prefix of the prompt).
	By string
	// Name is the header or cookie name. It is empty for the other kinds.
	Name string
}

// affinities lists the affinity kinds and whether each requires a name.
var affinities = map[string]bool{"header": true, "cookie": true, "key": false, "uri": false, "client": false, "prompt": false}

// ParseAffinity parses header:NAME, cookie:NAME, key, uri, client or prompt.
// Empty text yields the zero value.
func ParseAffinity(text string) (Affinity, error) {
	if text == "" {
		return Affinity{}, nil
	}
	by, name, named := strings.Cut(text, ":")
	name = strings.TrimSpace(name)
	switch takesName, known := affinities[by]; {
	case !known:
		return Affinity{}, fmt.Errorf("unknown affinity %q: use header:NAME, cookie:NAME, key, uri, client or prompt", text)
	case takesName && (name == "" || strings.ContainsFunc(name, notInToken)):
		return Affinity{}, fmt.Errorf("affinity %q: a valid name must follow %s:, like %s:x-session", text, by, by)
	case !takesName && named:
		return Affinity{}, fmt.Errorf("affinity %q: %s does not take a name", text, by)
	}
	return Affinity{By: by, Name: name}, nil
}

// notInToken reports whether r is forbidden in an HTTP token (RFC 9110 section
// 5.6.2).
func notInToken(r rune) bool {
	alphanumeric := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
	return !alphanumeric && !slices.Contains([]rune("!#$%&'*+-.^_`|~"), r)
}

// String formats the affinity in the syntax of [ParseAffinity].
func (a Affinity) String() string {
	if a.Name == "" {
		return a.By
	}
	return a.By + ":" + a.Name
}
