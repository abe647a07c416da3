// Package localname recognizes the host names, web origins and requests that belong to a client's own machine.
package localname

import (
	"net/netip"
	"net/url"
	"strings"
)

// IsOrigin reports whether a web origin is that of a local page or of a desktop application's web view.
func IsOrigin(origin string) bool {
	switch scheme, host, _ := strings.Cut(origin, "://"); scheme {
	case "http", "https":
		return IsLoopback(host)
	case "app", "file", "tauri", "vscode-file", "vscode-webview":
		return true
	default:
		return false
	}
}

// IsLoopback reports whether a host, which may have a port, always means this machine.
func IsLoopback(host string) bool {
	name := Bare(host)
	addr, _ := netip.ParseAddr(name)
	return addr.IsLoopback() || name == "localhost" || strings.HasSuffix(name, ".localhost")
}

// Bare returns a host in lower case, without its port and final dot.
func Bare(host string) string {
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: host}).Hostname(), "."))
}
