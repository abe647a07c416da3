package proxy

import (
	"net/http"

	"github.com/rhumb-lb/rhumb/regions/internal/header"
)

// reportLoad passes a pod's load report to Options.Load, and removes the header unless the client
// also asked for it.
func (x *exchange) reportLoad(a *attempt, h http.Header) {
	report := header.Get(h, loadHeader)
	if report == "" || x.proxy.opts.Load == nil {
		return
	}
	x.proxy.opts.Load(a.dest.PodID(), x.req.Model, report)
	if x.in.Header.Get(loadFormatHeader) == "" {
		h.Del(loadHeader)
	}
}
