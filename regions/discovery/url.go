package discovery

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
)

// NewURL returns a source with a single pod: the server at an http or https
// URL, which serves [regions.AnyModel]. A host name is resolved by the system,
// and counts as one pod even if it has several addresses. The URL's path, without a final /v1, becomes the pod's Path.
func NewURL(raw string) (Source, error) {
	u, err := url.Parse(raw)
	// The URL is not quoted in errors because it may contain a secret.
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return nil, errors.New("want an http or https URL, like http://localhost:8000")
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return nil, errors.New("the URL must not have a user, query or fragment; put a credential in a file")
	}
	path := strings.TrimSuffix(strings.TrimSuffix(u.EscapedPath(), "/"), "/v1")
	if err := validatePath(path); err != nil {
		return nil, err
	}
	number := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	port, err := strconv.ParseUint(number, 10, 16)
	if err != nil || port == 0 {
		return nil, fmt.Errorf("the URL has the port %s; want 1 to 65535", number)
	}
	id := net.JoinHostPort(u.Hostname(), number)
	pod := regions.Pod{ID: regions.PodID(id), TLS: u.Scheme == "https", Path: path, Models: []regions.PodModel{{Name: regions.AnyModel}}}
	pod.FindPorts = true
	addr, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		pod.Host = u.Hostname()
	} else if addr.IsUnspecified() {
		pod.Host, addr = "localhost", netip.Addr{} // engines print their wildcard listen address, which users copy
	}
	pod.HTTP = netip.AddrPortFrom(addr.Unmap(), uint16(port))
	return &Static{pods: []regions.Pod{pod}, name: id, lookup: net.DefaultResolver.LookupNetIP}, nil
}

var (
	plainPath    = regexp.MustCompile(`^(/[\w~-][\w.~:-]*)*$`)
	endpointPath = regexp.MustCompile(`/v1/(chat/completions|completions|messages|responses|embeddings|models)$`)
)

// validatePath returns an error unless path can be a pod's Path.
func validatePath(path string) error {
	switch {
	case !plainPath.MatchString(path):
		return fmt.Errorf("the path %q may have only letters, digits and -._~: between single slashes", path)
	case endpointPath.MatchString(path):
		return fmt.Errorf("the path %q is that of one endpoint; end it at /v1", path)
	default:
		return nil
	}
}
