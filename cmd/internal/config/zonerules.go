package config

import (
	"reflect"

	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// ZoneRules is the section zone of a policy file. Its lists are those of a director's configuration.
type ZoneRules struct {
	Policies []Policy      `mapstructure:"policies"`
	Names    []ServiceName `mapstructure:"names"`
	Networks []Override    `mapstructure:"networks"`
}

// Read reports the section's problems to doc, and returns one rule for each item of its lists, in their order.
func (r *ZoneRules) Read(doc *strict.Document, warn func(strict.Problem)) []zonerules.Rule {
	foldCase(reflect.ValueOf(r), "")
	cfg := &Config{Zone: Zone{Names: r.Names, Policies: r.Policies}, Director: &Director{Geo: Geo{Overrides: r.Networks}}}
	c := &checker{cfg: cfg, doc: doc, onWarning: warn}
	c.policies(&cfg.Zone)
	c.serviceNames(&cfg.Zone)
	c.overrides("zone.networks", r.Networks)
	return zoneRules(&cfg.Zone, r.Networks)
}

// zoneRules returns a zone's policies and names, and then the networks.
func zoneRules(z *Zone, networks []Override) (rules []zonerules.Rule) {
	for _, p := range z.policies() {
		rules = append(rules, zonerules.Policy(p))
	}
	for _, n := range z.Names {
		rules = append(rules, zonerules.Name{
			Label: n.Name, Model: core.ModelName(n.Model), Policy: n.Policy, Places: n.Answers,
			Only: strict.Names[core.RegionID](n.Only), Geographies: n.Geographies, CNAMEs: n.CNAMEs,
		})
	}
	for _, o := range networks {
		n := zonerules.Network{Prefix: o.CIDR, Country: o.Country, Place: o.Location}
		switch {
		case o.Location != "":
			n.Location, _, _ = cloudRegion(o.Location) // the checker reports an unknown one
		case o.Country == "":
			n.Location = microdegrees(o.Lat, o.Lon)
		}
		rules = append(rules, n)
	}
	return rules
}
