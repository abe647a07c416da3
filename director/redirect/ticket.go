package redirect

import (
	"bytes"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/access/ticket"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// withTicket returns uri with a ticket for the request's Bearer key, if the client needs one and the region can decrypt
// it. A ticket is the key, encrypted for the region's agents, and is needed because most clients drop the Authorization
// header on a redirect. A ticket already in uri is dropped.
func (h *Handler) withTicket(uri string, r *http.Request, region core.RegionID) string {
	uri, _ = ticket.Cut(uri)
	auth := r.Header.Values("Authorization")
	if h.opts.DisableTickets || len(auth) != 1 {
		return uri
	}
	token, _ := core.Bearer(auth[0])
	if token == r.Header.Get("X-Api-Key") { // that header survives redirects
		return uri
	}
	scope := ticket.Scope{Region: region, Method: r.Method, Path: r.URL.Path}
	sealed, err := ticket.Seal(ticketKeys(h.opts.Snapshot(), region), scope, token, h.opts.Now())
	if err != nil {
		if _, again := h.warned.LoadOrStore(region, true); !again {
			h.opts.Logger.Warn("cannot encrypt the API key into the redirect URL; clients that drop Authorization on a redirect will be refused", "region", region, "error", err)
		}
	}
	if sealed == "" {
		return uri
	}
	return ticket.Add(uri, sealed)
}

// ticketKeys returns the distinct ticket keys of a region's live agents, any of which may receive
// the request. It returns nil if any of those agents has no key: that agent would pass the ticket on
// to a pod.
//
// Liveness is relative to the region's newest report, so a director that is cut
// off keeps using the keys it last saw.
func ticketKeys(s core.Snapshot, region core.RegionID) [][]byte {
	merged := s.Region(region)
	if merged == nil {
		return nil
	}
	live := s.Agents(region, merged.Heard)
	var keys [][]byte
	for _, r := range s.Reports {
		if r.Status.Region != region || !slices.Contains(live, r.Status.Agent) {
			continue
		}
		key := r.Status.TicketKey
		if len(key) == 0 {
			return nil
		}
		if !slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			keys = append(keys, key)
		}
	}
	return keys
}
