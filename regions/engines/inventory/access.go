package inventory

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// Access holds the credential and TLS settings for pods. See agent.Upstream for its fields.
type Access struct {
	Credential string
	Header     string
	TLS        *tls.Config
	TLSPorts   []string
}

var errHandshake = errors.New("TLS handshake failed")

// SetAccess replaces the settings for new requests and connections.
func (inv *Inventory) SetAccess(a Access) { inv.access.Store(&a) }

// encrypts reports whether connections to one of a pod's addresses use TLS.
func (a *Access) encrypts(pod *core.Pod, at netip.AddrPort) bool {
	if pod.TLS || a.TLS == nil {
		return pod.TLS
	}
	if len(a.TLSPorts) == 0 {
		return true
	}
	ports := map[string]netip.AddrPort{"http": pod.HTTP, "grpc": pod.GRPC, "openai": pod.OpenAI, "metrics": pod.Metrics}
	return slices.ContainsFunc(a.TLSPorts, func(name string) bool { return ports[name] == at })
}

// Dial connects to a pod, using TLS where that is configured.
func (inv *Inventory) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return inv.dialWith(ctx, network, addr, inv.dial)
}

func (inv *Inventory) dialWith(ctx context.Context, network, addr string, dial DialFunc) (net.Conn, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	pod := inv.podAt(at)
	if pod.ID == "" { // without the pod, there is no way to tell whether to use TLS
		return nil, fmt.Errorf("%s is no longer the address of a pod", core.PlainAddr(at))
	}
	return inv.dialPod(ctx, network, &pod, at, dial)
}

// dialPod connects to one of a pod's addresses.
func (inv *Inventory) dialPod(ctx context.Context, network string, pod *core.Pod, at netip.AddrPort, dial DialFunc) (net.Conn, error) {
	access := inv.access.Load()
	conn, err := dial(ctx, network, core.PlainAddr(at).String())
	if err != nil || !access.encrypts(pod, at) {
		return conn, err
	}
	config := cmp.Or(access.TLS.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
	config.ServerName = cmp.Or(config.ServerName, pod.Host, core.PlainAddr(at).Addr().WithZone("").String())
	config.NextProtos = []string{"http/1.1"}
	if at == pod.GRPC {
		config.NextProtos = []string{"h2"}
	}
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("%w: %w", errHandshake, err)
	}
	// Hiding the *tls.Conn type keeps net/http from negotiating a protocol of its
	// own.
	return struct{ net.Conn }{secure}, nil
}

// Prepare sets the host name, the path prefix and the credential of a request to a pod.
func (inv *Inventory) Prepare(r *http.Request) {
	at, _ := netip.ParseAddrPort(r.URL.Host)
	access, pod := inv.access.Load(), inv.podAt(at)
	prefix := pod.Path
	if own := inv.pathAt(at, r.URL.Path); own != r.URL.Path && (at == pod.HTTP || at == pod.OpenAI) {
		r.URL.Path, r.URL.RawPath = own, ""
	}
	if hasPrefix := prefix != "" && (at == pod.HTTP || at == pod.OpenAI); hasPrefix {
		r.URL.Path = prefix + r.URL.Path
		if r.URL.RawPath != "" {
			r.URL.RawPath = prefix + r.URL.RawPath
		}
	}
	secure, host := access.encrypts(&pod, at), pod.Host
	if secure && access.TLS != nil {
		host = cmp.Or(host, access.TLS.ServerName)
	}
	switch {
	case host == "" && at.Addr().Zone() == "":
	case host == "":
		r.Host = core.HostHeader(at)
	case secure && at.Port() == 443, !secure && at.Port() == 80:
		r.Host = host
	default:
		r.Host = net.JoinHostPort(host, strconv.Itoa(int(at.Port())))
	}
	access.authorize(r)
	if pod.BasicAuth != "" {
		r.Header.Set("Authorization", "Basic "+pod.BasicAuth)
	}
}

// pathAt is [engine.Engine.PathOf] for the pod at an address.
func (inv *Inventory) pathAt(at netip.AddrPort, path string) string {
	if !strings.HasPrefix(path, "/v1/") {
		return path
	}
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	if e := inv.byAddr[at]; e != nil {
		return e.server.Engine.PathOf(path)
	}
	return path
}

// hasCredential reports whether requests to a pod carry a credential of the agent.
func (inv *Inventory) hasCredential(pod *core.Pod) bool {
	return pod.BasicAuth != "" || inv.access.Load().Credential != ""
}

// authorize adds the credential that all pods share to a request.
func (a *Access) authorize(r *http.Request) {
	lacksScheme := strings.EqualFold(a.Header, "Authorization") && !strings.Contains(a.Credential, " ")
	switch {
	case a.Credential == "":
	case a.Header == "", lacksScheme:
		r.Header.Set("Authorization", "Bearer "+a.Credential)
	default:
		r.Header.Set(a.Header, a.Credential)
		if rpc.IsType(r.Header.Get("Content-Type")) {
			// Triton's --grpc-restricted-protocol expects its header name to have
			// this prefix.
			r.Header.Set("Triton-Grpc-Protocol-"+a.Header, a.Credential)
		}
	}
}
