package heads

import "net/http"

// Get is like [http.Header.Get] for a name in canonical form, such as "Content-Type". It is several times
// faster, because it does not convert the name.
func Get(h http.Header, name string) string {
	if values := h[name]; len(values) > 0 {
		return values[0]
	}
	return ""
}
