package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

const (
	// peerPageTimeout lets another region wait for its slowest pod.
	peerPageTimeout = ollamaTimeout + time.Second
	// maxPeerPage holds Ollama's list of as many models as a region can have.
	maxPeerPage = 8 << 20
)

// fetchFromPeer returns a page that another region's gateway serves itself, with the rights of the caller's key.
func (a *Agent) fetchFromPeer(ctx context.Context, region core.RegionID, path string, caller core.Query) ([]byte, error) {
	peer := a.gossip.Snapshot().Region(region)
	if !spill.MayBeUp(peer, a.opts.Now()) {
		return nil, errors.New("the region is silent")
	}
	ctx, cancel := context.WithTimeout(ctx, peerPageTimeout)
	defer cancel()
	at := peer.Endpoints[0]
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.Scheme+"://"+at.HostPort()+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set(proxy.SpillHeader, a.issueSpillToken(region, caller))
	res, err := a.peerLinks.To(link.Target{Region: true}).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", res.StatusCode)
	}
	return io.ReadAll(http.MaxBytesReader(nil, res.Body, maxPeerPage))
}
