package regions

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// A request narrows its [Residency] with this header or query parameter. The redirector adds the parameter, because a
// redirect loses the host name that the client used.
const (
	GeographyHeader = "Rhumb-Geography"
	GeographyParam  = "rhumb_geography"
)

// These bounds keep the restrictions of a key, a host name and a request small enough for one spillover token.
const (
	maxGeographies   = 8
	maxGeographyName = 24
	maxRequested     = 512
)

// Residency restricts the regions that may serve a request by their geographies, which are labels in their
// certificates. It consists of lists separated by semicolons, and a region needs one label of each: "eu,ch;hipaa" means
// (eu or ch) and hipaa. The empty value allows every region.
type Residency string

// CheckGeographies returns an error of the form "problem; remedy" unless labels is a valid list of geographies.
func CheckGeographies(labels []string) error {
	if len(labels) > maxGeographies {
		return fmt.Errorf("%d geographies are too many; list at most %d, and give regions a wider label such as eu", len(labels), maxGeographies)
	}
	for _, label := range labels {
		if len(label) > maxGeographyName || ID(label).Validate() != nil {
			return fmt.Errorf("%.40q is not a geography; use 1 to %d characters from a-z, 0-9 and inner hyphens, such as eu", label, maxGeographyName)
		}
	}
	return nil
}

// InAnyOf returns the restriction to regions that have one of the labels, or none if there are no labels.
func InAnyOf(labels []string) Residency { return Residency(strings.Join(labels, ",")) }

// RequestedResidency returns the restriction in a request's values of [GeographyHeader] and in its raw query. All of them
// apply. A malformed one is an error, because ignoring it would widen the restriction.
func RequestedResidency(header []string, query string) (Residency, error) {
	if header == nil && query == "" {
		return "", nil
	}
	values := slices.Clip(header)
	for pair := range strings.SplitSeq(query, "&") { // url.ParseQuery drops a pair that has a semicolon
		if name, value, _ := strings.Cut(pair, "="); name == GeographyParam {
			if plain, err := url.QueryUnescape(value); err == nil {
				value = plain
			}
			values = append(values, value)
		}
	}
	var all Residency
	for _, value := range values {
		for list := range strings.SplitSeq(strings.ToLower(value), ";") {
			labels := strings.SplitN(list, ",", 2*maxGeographies)
			for i := range labels {
				labels[i] = strings.TrimSpace(labels[i])
			}
			if err := CheckGeographies(labels); err != nil {
				return "", fmt.Errorf("%s: %w", GeographyHeader, err)
			}
			if all = all.And(InAnyOf(labels)); len(all) > maxRequested {
				return "", fmt.Errorf("%s: the restriction is too long; use at most %d bytes", GeographyHeader, maxRequested)
			}
		}
	}
	return all, nil
}

// And returns the restriction to regions that both r and other allow.
func (r Residency) And(other Residency) Residency {
	if r == "" || other == "" {
		return r + other
	}
	for list := range strings.SplitSeq(string(other), ";") {
		if !strings.Contains(";"+string(r)+";", ";"+list+";") {
			r += ";" + Residency(list)
		}
	}
	return r
}

// Allows reports whether a region with the given geographies may serve the request.
func (r Residency) Allows(geographies []string) bool {
	if r == "" {
		return true
	}
	for list := range strings.SplitSeq(string(r), ";") {
		found := false
		for label := range strings.SplitSeq(list, ",") {
			found = found || slices.Contains(geographies, label)
		}
		if !found {
			return false
		}
	}
	return true
}

// String describes the restriction for messages.
func (r Residency) String() string {
	return strings.NewReplacer(",", " or ", ";", " and also ").Replace(string(r))
}
