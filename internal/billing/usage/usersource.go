package usage

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
)

// This file defines how an application that has one API key names its own users.

// UserFromBody is the source that stands for the API's own user field. Any other has the form "header:NAME".
const UserFromBody = "body"

var (
	headerName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`) })
	// secretHeader matches the headers that carry credentials, which must stay out of usage records.
	secretHeader = regexp.MustCompile(`(?i)(authorization|cookie|api[-_]?key|token|jwt|jwt-assertion|secret|password|^rhumb-spill)$`)
)

// UserHeader returns the header that a source names, if it names one.
func UserHeader(source string) (name string, ok bool) { return strings.CutPrefix(source, "header:") }

// CheckUserSource returns an error of the form "problem; remedy" unless source says where requests name their user.
func CheckUserSource(source string) error {
	switch name, isHeader := UserHeader(source); {
	case source == UserFromBody:
		return nil
	case !isHeader || !headerName().MatchString(name):
		return fmt.Errorf("%q does not say where requests name their user; write body for the API's own field, or a header like header:X-OpenWebUI-User-Email", source)
	case secretHeader.MatchString(name):
		return fmt.Errorf("the header %s carries a credential, which would appear in usage records; choose one with the user's name or ID", name)
	default:
		return nil
	}
}
