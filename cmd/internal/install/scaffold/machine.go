package scaffold

import (
	"net/netip"
	"slices"
	"strings"
)

// Machine is a host that runs a region's agent, a director or both.
type Machine struct {
	Region   *Region
	Director *Director
}

// Name returns the name of the machine's region or, if it has none, of its director.
func (m Machine) Name() string { return m.members()[0] }

// members returns the names of the machine's region and director.
func (m Machine) members() (names []string) {
	if m.Region != nil {
		names = append(names, m.Region.Name)
	}
	if m.Director != nil {
		names = append(names, m.Director.Name)
	}
	return names
}

// Daemons returns "agent", "director" or both.
func (m Machine) Daemons() (daemons []string) {
	if m.Region != nil {
		daemons = append(daemons, "agent")
	}
	if m.Director != nil {
		daemons = append(daemons, "director")
	}
	return daemons
}

// Roles describes the machine, such as "region eu-west and director ns2".
func (m Machine) Roles() string {
	var roles []string
	if m.Region != nil {
		roles = append(roles, "region "+m.Region.Name)
	}
	if m.Director != nil {
		roles = append(roles, "director "+m.Director.Name)
	}
	return strings.Join(roles, " and ")
}

// Host returns the machine's first public address, or its host name.
func (m Machine) Host() string {
	switch {
	case m.Region == nil:
		return m.Director.Where()
	case m.Region.Host != "":
		return m.Region.Host
	default:
		return m.Region.Addresses[0].String()
	}
}

// Machines returns one machine for each region, and one for each director that shares none with a region.
func (s *Spec) Machines() (all []Machine) {
	for i := range s.Regions {
		m := Machine{Region: &s.Regions[i]}
		if d := s.directorIn(m.Region.Name); d != nil && s.sharesMachine(d) {
			m.Director = d
		}
		all = append(all, m)
	}
	for i := range s.Directors {
		if d := &s.Directors[i]; !s.sharesMachine(d) {
			all = append(all, Machine{Director: d})
		}
	}
	return all
}

func (s *Spec) machine(name string) (Machine, bool) {
	all := s.Machines()
	if i := slices.IndexFunc(all, func(m Machine) bool { return m.Name() == name }); i >= 0 {
		return all[i], true
	}
	return Machine{}, false
}

// sharesMachine reports whether a director has an address of its region.
func (s *Spec) sharesMachine(d *Director) bool {
	return slices.ContainsFunc(s.regionAddresses(d), func(a netip.Addr) bool { return slices.Contains(d.Addresses, a) })
}

// regionAddresses returns the addresses of a director's region, if it has one.
func (s *Spec) regionAddresses(d *Director) []netip.Addr {
	if i := indexOf(s.Regions, d.Region); i >= 0 {
		return s.Regions[i].Addresses
	}
	return nil
}

// hasSharedMachine reports whether any machine runs both daemons.
func (s *Spec) hasSharedMachine() bool {
	return slices.ContainsFunc(s.Directors, func(d Director) bool { return s.sharesMachine(&d) })
}

// Members returns the names of the regions and directors.
func (s *Spec) Members() []string {
	return append(mapped(s.Regions, Region.name), mapped(s.Directors, Director.name)...)
}

// HasMember reports whether the fleet has a region or director of this name.
func (s *Spec) HasMember(name string) bool {
	return indexOf(s.Regions, name) >= 0 || indexOf(s.Directors, name) >= 0
}
