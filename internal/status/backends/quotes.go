package backends

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// WithoutQuotes returns [List.Shared], for readers other than the admin token.
func (l List) WithoutQuotes() any { return l.Shared() }

// Shared returns a copy without what may come from clients' requests: the names of their fields, and all of a provider's
// error but its status.
func (l List) Shared() List {
	l.Fields = nil
	l.Backends = slices.Clone(l.Backends)
	for i := range l.Backends {
		b := &l.Backends[i]
		if b.LastError == "" {
			continue
		}
		digits := b.LastError[:min(3, len(b.LastError))]
		b.LastError = "no whole response"
		if status, err := strconv.Atoi(digits); err == nil {
			b.LastError = strings.TrimSpace(digits + " " + http.StatusText(status))
		}
	}
	return l
}
