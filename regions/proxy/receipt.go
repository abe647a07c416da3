package proxy

import "net/http"

// This file has both ends of the receipt by which a region times its uploads to a peer.

// receiptHeader asks a peer to confirm that it has the request's whole body. In a 103 response it is that receipt. Without one,
// the upload is not timed, because a response may come any time later.
const receiptHeader = "Rhumb-Receipt"

func askForReceipt(h http.Header) { h.Set(receiptHeader, "ask") }

// sendReceipt tells the request's region that the body has arrived, if it has asked.
func (x *exchange) sendReceipt() {
	if x.isSpilledIn() && x.in.Header[receiptHeader] != nil && x.mayInformOrigin() {
		x.relay1xx(http.StatusEarlyHints, http.Header{receiptHeader: {"whole"}})
	}
}

// mayInformOrigin reports whether the region that sent the request may get a 103 response. Some load balancers would take it
// for the final one.
func (x *exchange) mayInformOrigin() bool { return isDirect(x.in) && !x.duplex() }

// isDirect reports whether a request from another region is known to have passed no proxy.
func isDirect(r *http.Request) bool { return r.TLS != nil && len(r.TLS.PeerCertificates) > 0 }
