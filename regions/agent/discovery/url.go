package discovery

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// NewPod returns a source with a single pod from [ParseURL], whose ID may have been changed. A host name is resolved by
// the system, and counts as one pod even if it has several addresses.
func NewPod(pod core.Pod) Source {
	return &Static{pods: []core.Pod{pod}, name: string(pod.ID), lookup: net.DefaultResolver.LookupNetIP}
}

// ParseURL returns the pod at an http or https URL, which serves [core.AnyModel]. With a host name, its address has only
// a port. The URL's path, without a final /v1, becomes the pod's Path, and its user and password the pod's BasicAuth. The
// pod's ID is HOST:PORT. A fragment such as #engine=vllm&serve_as=llama sets its Engine and ServeAs.
func ParseURL(raw string) (core.Pod, error) {
	u, err := url.Parse(raw)
	// The URL is not quoted in errors because it may contain a secret.
	switch {
	case strings.Contains(raw, ";http"):
		return core.Pod{}, errors.New("it has several URLs; separate them with commas, not semicolons")
	case err != nil && strings.Contains(raw, "@"):
		return core.Pod{}, errors.New("the URL is not valid; percent-encode special characters in its user and password")
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return core.Pod{}, errors.New("want an http or https URL, like http://localhost:8000")
	case u.RawQuery != "":
		return core.Pod{}, errors.New("the URL must not have a query; put a key in a file, and percent-encode a password")
	case strings.Contains(u.Path, "@"):
		return core.Pod{}, errors.New("the URL has @ in its path; write a slash in a password as %2F")
	}
	path := strings.TrimSuffix(strings.TrimSuffix(u.EscapedPath(), "/"), "/v1")
	if err := validatePath(path); err != nil {
		return core.Pod{}, err
	}
	number := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	port, err := strconv.ParseUint(number, 10, 16)
	if err != nil || port == 0 {
		return core.Pod{}, errors.New("the URL's port is out of range; want 1 to 65535")
	}
	id := net.JoinHostPort(u.Hostname(), number)
	pod := core.Pod{ID: core.PodID(id), TLS: u.Scheme == "https", Path: path, Models: []core.PodModel{{Name: core.AnyModel}}}
	pod.FindPorts = true
	if err := applyFragment(&pod, u.Fragment); err != nil {
		return core.Pod{}, err
	}
	if u.User != nil {
		password, _ := u.User.Password()
		pod.BasicAuth = base64.StdEncoding.EncodeToString([]byte(u.User.Username() + ":" + password))
	}
	addr, err := netip.ParseAddr(u.Hostname())
	if err != nil {
		pod.Host = u.Hostname()
	} else if addr.IsUnspecified() {
		pod.Host, addr = "localhost", netip.Addr{} // engines print their wildcard listen address, which users copy
	}
	pod.HTTP = netip.AddrPortFrom(addr.Unmap(), uint16(port))
	return pod, nil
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
