package config

import (
	"net"
	"net/netip"
	"strings"
)

// isOff reports whether the settings themselves require no keys.
func (a Auth) isOff() bool { return a.Mode == "" || a.Mode == "none" }

// Unguarded returns the first of a gateway's listen addresses or public names that other machines may reach, if the operator has not
// chosen an agent.auth.mode. Otherwise it returns "".
func (a Auth) Unguarded(listen []string) string {
	if a.Mode != "" {
		return ""
	}
	for _, address := range listen {
		host, _, _ := net.SplitHostPort(address) // empty for a bare name
		if ip, _ := netip.ParseAddr(host); !ip.IsLoopback() && !strings.EqualFold(host, "localhost") {
			return address
		}
	}
	return ""
}

// IsStandalone reports whether the file describes an agent outside any fleet.
func (c *Config) IsStandalone() bool { return c.loaded.standalone }
