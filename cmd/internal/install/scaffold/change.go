package scaffold

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// Change holds the flags of rhumb init. Empty fields keep the fleet's current values.
type Change struct {
	Zone, Namespace, Image string
	Routed, Usage          *bool
	Prometheus             *bool
	CertDays               *uint16
	Advertise              *string
	Deploy                 string
	// ACME is a directory URL, or "off".
	ACME, ACMEEmail string
	// Models, Regions and Directors have the form NAME,KEY=VALUE,... An entry replaces the existing one
	// of the same name.
	Models, Regions, Directors []string
	// Remove names the models, regions and directors to remove.
	Remove []string
	// Keys holds files with which the keys directory of a new fleet starts, by name.
	Keys map[string][]byte

	recovered *Spec // see RecoverFrom
}

// apply changes the description and validates the result.
func (s *Spec) apply(c Change) error {
	zone := hostName(c.Zone)
	if zone != "" && s.Zone != "" && zone != s.Zone {
		return fmt.Errorf("--zone %s: this directory holds the fleet of %s; use another directory with --dir", c.Zone, s.Zone)
	}
	s.Zone, s.Namespace, s.Image = cmp.Or(zone, s.Zone), cmp.Or(c.Namespace, s.Namespace), cmp.Or(c.Image, s.Image)
	setIfGiven(&s.Routed, c.Routed)
	setIfGiven(&s.Usage, c.Usage)
	setIfGiven(&s.Prometheus, c.Prometheus)
	setIfGiven(&s.CertDays, c.CertDays)
	setIfGiven(&s.Advertise, c.Advertise)
	s.Deploy, s.ACME, s.ACMEEmail = cmp.Or(c.Deploy, s.Deploy), cmp.Or(c.ACME, s.ACME), cmp.Or(c.ACMEEmail, s.ACMEEmail)
	if s.ACME == "off" {
		s.ACME, s.ACMEEmail = "", ""
	}
	before := slices.Clone(s.Directors)
	for i := range s.Directors { // a director that has its region's addresses follows them
		if d := &s.Directors[i]; slices.Equal(d.Addresses, s.regionAddresses(d)) {
			d.Addresses = nil
		}
	}
	for _, name := range c.Remove {
		if !remove(&s.Regions, name) && !remove(&s.Directors, name) && !remove(&s.Models, name) {
			return fmt.Errorf("--remove %s: the fleet has no region, director or model of this name", name)
		}
	}
	if err := errors.Join(
		merge(&s.Models, "--model", c.Models, parseModel),
		merge(&s.Regions, "--region", c.Regions, parseRegion),
		merge(&s.Directors, "--director", c.Directors, parseDirector),
	); err != nil {
		return err
	}
	for i := range s.Directors {
		if d := &s.Directors[i]; len(d.Addresses) == 0 && d.Host == "" {
			d.Addresses = s.regionAddresses(d)
		}
	}
	if s.Deploy == "" && len(before) == 0 && s.hasSharedMachine() { // a new fleet that Helm cannot deploy
		s.Deploy = DeployCopy
	}
	if !slices.EqualFunc(before, s.Directors, func(a, b Director) bool {
		return a.Name == b.Name && a.Host == b.Host && slices.Equal(a.Addresses, b.Addresses)
	}) {
		s.Serial++
	}
	if s.Prometheus && s.Deploy == DeployHelm {
		return errors.New("--prometheus is for machines; with Helm, set the chart's monitoring.podMonitor.enabled")
	}
	return s.validate()
}

func setIfGiven[T any](field, given *T) {
	if given != nil {
		*field = *given
	}
}

// named is an entry in one of the lists of a Spec.
type named interface{ name() string }

func (m Model) name() string    { return m.Name }
func (r Region) name() string   { return r.Name }
func (d Director) name() string { return d.Name }

func indexOf[T named](list []T, name string) int {
	return slices.IndexFunc(list, func(x T) bool { return x.name() == name })
}

// remove deletes the named entry and reports whether there was one.
func remove[T named](list *[]T, name string) bool {
	i := indexOf(*list, name)
	if i >= 0 {
		*list = slices.Delete(*list, i, i+1)
	}
	return i >= 0
}

// merge parses the values of a flag and adds them to the list, replacing entries of the same name.
func merge[T named](list *[]T, flag string, values []string, parse func(string) (T, error)) error {
	seen := map[string]bool{}
	for _, value := range values {
		entry, err := parse(value)
		if err == nil && seen[entry.name()] {
			err = fmt.Errorf("%s is given twice; remove one", entry.name())
		}
		if err != nil {
			return fmt.Errorf("%s %s: %w", flag, value, err)
		}
		seen[entry.name()] = true
		if i := indexOf(*list, entry.name()); i >= 0 {
			(*list)[i] = entry
		} else {
			*list = append(*list, entry)
		}
	}
	return nil
}

func parseModel(text string) (m Model, err error) {
	m.Name, err = parseFields(text, map[string]any{
		"service": &m.Service, "namespace": &m.Namespace, "port": &m.Port, "profile": &m.Profile, "host": &m.Host,
	})
	m.Service = cmp.Or(m.Service, "triton-"+core.ModelName(m.Name).Label())
	return m, err
}

func parseRegion(text string) (r Region, err error) {
	r.Name, err = parseFields(text, map[string]any{
		"location": &r.Location, "lat": &r.Lat, "lon": &r.Lon, "address": &r.Addresses, "host": &r.Host, "model": &r.Models,
		"geography": &r.Geographies,
	})
	r.Host, r.Geographies = hostName(r.Host), slices.Compact(slices.Sorted(slices.Values(r.Geographies)))
	return r, err
}

func parseDirector(text string) (d Director, err error) {
	d.Name, err = parseFields(text, map[string]any{"address": &d.Addresses, "host": &d.Host, "region": &d.Region})
	d.Host = hostName(d.Host)
	return d, err
}

// parseFields parses NAME,KEY=VALUE,... It returns the name and stores each value through the pointer that
// fields holds for its key. A key can be repeated only if it points to a slice.
func parseFields(text string, fields map[string]any) (name string, err error) {
	parts := strings.Split(text, ",")
	if name = strings.TrimSpace(parts[0]); name == "" || strings.Contains(name, "=") {
		return "", errors.New("the value must start with a name, as in NAME,KEY=VALUE")
	}
	for _, part := range parts[1:] {
		key, value, _ := strings.Cut(part, "=")
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		if fields[key] == nil || value == "" {
			return "", fmt.Errorf("%q is not KEY=VALUE with one of the keys %s", part, strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		}
		if err := setField(fields[key], value); err != nil {
			return "", fmt.Errorf("%s: %w", key, err)
		}
	}
	return name, nil
}

var errRepeated = errors.New("the key is given twice; remove one")

func setField(field any, value string) error {
	switch field := field.(type) {
	case *string:
		if *field != "" {
			return errRepeated
		}
		*field = value
	case **float64:
		if *field != nil {
			return errRepeated
		}
		number, ok := userfile.ParseFloat(value)
		if !ok {
			return fmt.Errorf("%q is not a number", value)
		}
		*field = &number
	case *[]string:
		*field = append(*field, value)
	case *[]netip.Addr:
		a, err := netip.ParseAddr(value)
		if err != nil {
			return fmt.Errorf("%q is not an IP address", value)
		}
		*field = append(*field, a)
	}
	return nil
}

// hostName returns a domain name in lower case and without a final dot.
func hostName(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
