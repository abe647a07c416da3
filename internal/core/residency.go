package core

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// A request narrows its [Residency] with these headers or query parameters. The redirector adds the parameters, because a
// redirect loses the host name that the client used.
const (
	GeographyHeader = "Rhumb-Geography"
	GeographyParam  = "rhumb_geography"
	OnlyHeader      = "Rhumb-Only"
	OnlyParam       = "rhumb_only"
)

// AnyRegion is the value of [OnlyHeader] for a name that lists no regions.
const AnyRegion = "*"

// UnlistedHost is the entry, among the restrictions of host names, for every name that has no entry of its own.
const UnlistedHost = "*"

// These bounds keep the geographies of a key, a host name and a request small enough for one spillover token.
const (
	maxGeographies   = 8
	maxGeographyName = 24
	maxRequested     = 512
)

// maxOnly bounds the regions that a request names, in bytes. It holds over a hundred usual names.
const maxOnly = 4096

// regionMark precedes a region's name in a [Residency]. No geography contains it.
const regionMark = "@"

// Residency restricts the regions that may serve a request. It consists of lists separated by semicolons, and a region
// must match one item of each. A list holds either geographies, which are labels in the regions' certificates, or the
// names of regions: "eu,ch;hipaa;@paris,@bern" means (eu or ch) and hipaa and (paris or bern). The empty value allows
// every region.
//
// Headers and records carry [Residency.Geographies] and [Residency.Only] apart.
type Residency string

// CheckGeographies returns an error of the form "problem; remedy" unless labels is a valid list of geographies.
func CheckGeographies(labels []string) error {
	if len(labels) > maxGeographies {
		return fmt.Errorf("%d geographies are too many; list at most %d, and give regions a wider label such as eu", len(labels), maxGeographies)
	}
	for _, label := range labels {
		if len(label) > maxGeographyName || RegionID(label).Validate() != nil {
			return fmt.Errorf("%.40q is not a geography; use 1 to %d characters from a-z, 0-9 and inner hyphens, such as eu", label, maxGeographyName)
		}
	}
	return nil
}

// InAnyOf returns the restriction to regions that have one of the labels, or none if there are no labels.
func InAnyOf(labels []string) Residency { return Residency(strings.Join(labels, ",")) }

// InRegions returns the restriction to the given regions, or none if there are no regions.
func InRegions(ids []RegionID) Residency {
	items := make([]string, len(ids))
	for i, id := range ids {
		items[i] = regionMark + string(id)
	}
	return InAnyOf(items)
}

// FromOnly is the inverse of [Residency.Only], and also accepts [AnyRegion]. A malformed name matches no region.
func FromOnly(only string) Residency {
	if only == "" || only == AnyRegion {
		return ""
	}
	only = strings.ReplaceAll(only, ",", ","+regionMark)
	return Residency(regionMark + strings.ReplaceAll(only, ";", ";"+regionMark))
}

// RequestedResidency returns the restriction in a request's headers and raw query. All their values apply. A malformed one
// is an error, because ignoring it would widen the restriction. namesRegions reports whether the request has
// [OnlyHeader] or [OnlyParam], and so carries the whole restriction of the name by which it was routed.
func RequestedResidency(header map[string][]string, query string) (all Residency, namesRegions bool, err error) {
	for _, labels := range requestedLists(header[GeographyHeader], query, GeographyParam) {
		if err := CheckGeographies(labels); err != nil {
			return "", false, fmt.Errorf("%s: %w", GeographyHeader, err)
		}
		if all = all.And(InAnyOf(labels)); len(all) > maxRequested {
			return "", false, fmt.Errorf("%s: the restriction is too long; use at most %d bytes", GeographyHeader, maxRequested)
		}
	}
	var only Residency
	for _, names := range requestedLists(header[OnlyHeader], query, OnlyParam) {
		namesRegions = true
		if len(names) == 1 && names[0] == AnyRegion {
			continue
		}
		for _, name := range names {
			if RegionID(name).Validate() != nil {
				return "", false, fmt.Errorf("%s: %.70q is not a region's name; separate names with commas, or send %s", OnlyHeader, name, AnyRegion)
			}
		}
		if only = only.And(FromOnly(strings.Join(names, ","))); len(only) > maxOnly {
			return "", false, fmt.Errorf("%s: the restriction is too long; name fewer regions, or use a geography", OnlyHeader)
		}
	}
	return all.And(only), namesRegions, nil
}

// requestedLists returns the lists in the values of a header and of a query parameter.
func requestedLists(header []string, query, param string) (lists [][]string) {
	values := slices.Clip(header)
	for pair := range strings.SplitSeq(query, "&") { // url.ParseQuery drops a pair that has a semicolon
		if name, value, _ := strings.Cut(pair, "="); name == param {
			if plain, err := url.QueryUnescape(value); err == nil {
				value = plain
			}
			values = append(values, value)
		}
	}
	for _, value := range values {
		for list := range strings.SplitSeq(strings.ToLower(value), ";") {
			items := strings.Split(list, ",")
			for i := range items {
				items[i] = strings.TrimSpace(items[i])
			}
			lists = append(lists, items)
		}
	}
	return lists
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

// Allows reports whether a region with the given geographies may serve the request. region is empty for a hosted provider.
func (r Residency) Allows(region RegionID, geographies []string) bool {
	if r == "" {
		return true
	}
	for list := range strings.SplitSeq(string(r), ";") {
		found := false
		for item := range strings.SplitSeq(list, ",") {
			if name, isRegion := strings.CutPrefix(item, regionMark); isRegion {
				found = found || region != "" && RegionID(name) == region
			} else {
				found = found || slices.Contains(geographies, item)
			}
		}
		if !found {
			return false
		}
	}
	return true
}

// Geographies returns the restriction without its lists of regions.
func (r Residency) Geographies() Residency {
	geographies, _ := r.split()
	return geographies
}

// Only returns the lists of regions, as [OnlyHeader] has them, or "" if there are none.
func (r Residency) Only() string {
	_, only := r.split()
	return strings.ReplaceAll(string(only), regionMark, "")
}

func (r Residency) split() (geographies, only Residency) {
	if !strings.Contains(string(r), regionMark) {
		return r, ""
	}
	for list := range strings.SplitSeq(string(r), ";") {
		if strings.HasPrefix(list, regionMark) {
			only = only.And(Residency(list))
		} else {
			geographies = geographies.And(Residency(list))
		}
	}
	return geographies, only
}

// String lists the restriction's items for messages.
func (r Residency) String() string {
	return strings.NewReplacer(",", " or ", ";", " and also ", regionMark, "").Replace(string(r))
}

// Describe returns the restriction as a phrase, such as "the geography eu or ch".
func (r Residency) Describe() string {
	switch geographies, only := r.split(); {
	case only == "":
		return "the geography " + geographies.String()
	case geographies == "":
		return "the region " + only.String()
	default:
		return geographies.Describe() + " and " + only.Describe()
	}
}

// HostName returns the value of a Host header in lower case, without its port, final dot or brackets.
func HostName(host string) string {
	host = strings.TrimSpace(host)
	end := ":"
	if address, isIPv6 := strings.CutPrefix(host, "["); isIPv6 {
		host, end = address, "]"
	}
	name, _, _ := strings.Cut(host, end)
	return strings.ToLower(strings.TrimSuffix(name, "."))
}
