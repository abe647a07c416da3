package redirect

import (
	"cmp"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// ErrResidency means that no region that the request's restriction allows has the model.
var ErrResidency = errors.New("no region in the request's geography has the model")

// residencyReason is the Rhumb-Reason and error code for ErrResidency.
const residencyReason = "residency"

// badResidencyError reports a malformed restriction in a request.
type badResidencyError struct{ error }

// decide returns the Decider's decision, narrowed to the regions that the request asks for. With
// [ErrBarred], the decision may hold the drained candidates.
func (h *Handler) decide(r *http.Request, model core.ModelName, client netip.Addr) (director.Decision, error) {
	asked, _, err := core.RequestedResidency(r.Header, r.URL.RawQuery)
	if err != nil {
		return director.Decision{}, badResidencyError{err}
	}
	d, err := h.opts.Decider.Decide(h.label(r.Host), model, client)
	onlyDrained := errors.Is(err, ErrBarred) && len(d.Candidates) > 0
	failed := err != nil && !onlyDrained
	if failed || asked == "" {
		return d, err
	}
	d.Residency = d.Residency.And(asked)
	d.Candidates = slices.DeleteFunc(slices.Clone(d.Candidates), func(c director.Candidate) bool { return !asked.Allows(c.Region, c.Geographies) })
	if len(d.Candidates) == 0 {
		return d, cmp.Or(err, ErrResidency)
	}
	open, drained := splitDrained(d.Candidates)
	d.Candidates = slices.Concat(open, drained)
	if onlyDrained {
		return d, ErrBarred
	}
	d.AllLost = d.AllLost || d.Candidates[0].State == director.Lost
	return d, nil
}

// isFinal reports whether repeating a request cannot help against an error from decide.
func (h *Handler) isFinal(err error, r *http.Request, model core.ModelName) bool {
	if !errors.Is(err, ErrResidency) {
		return false
	}
	asked, _, _ := core.RequestedResidency(r.Header, r.URL.RawQuery) // decide has checked it
	return h.opts.Decider.IsOutOfReach(h.label(r.Host), model, asked)
}

// withResidency returns uri with a decision's restriction as query parameters.
func withResidency(uri string, d *director.Decision) string {
	uri = withParam(uri, core.GeographyParam, string(d.Residency.Geographies()))
	return withParam(uri, core.OnlyParam, onlyOf(d))
}

// onlyOf returns what a client must send as [core.OnlyHeader], or "" if it need not send that.
func onlyOf(d *director.Decision) string {
	if d.HasBoundNames {
		return cmp.Or(d.Residency.Only(), core.AnyRegion)
	}
	return d.Residency.Only()
}

// withParam returns uri with a query parameter, unless its value is empty.
func withParam(uri, name, value string) string {
	if value == "" {
		return uri
	}
	separator := "?"
	if strings.Contains(uri, "?") {
		separator = "&"
	}
	return uri + separator + name + "=" + url.QueryEscape(value)
}

// describeResidency adds a decision's restrictions to its ranking.
func (out *ranking) describeResidency(d *director.Decision) {
	out.Geography = d.Residency.Geographies()
	out.Only = onlyOf(d)
	out.BoundModels = map[core.ModelName]core.Residency{}
	out.ModelsOnly = map[core.ModelName]string{}
	for model, residency := range d.BoundModels {
		if geographies := residency.Geographies(); geographies != "" {
			out.BoundModels[model] = geographies
		}
		if only := residency.Only(); only != "" {
			out.ModelsOnly[model] = only
		}
	}
}
