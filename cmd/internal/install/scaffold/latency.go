package scaffold

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	awsPrefix  = "aws/"
	latencyDir = dnsDir + "/route53-latency"
	// healthPath is the gateway's health check for a global balancer.
	healthPath = "/rhumb/health"
)

// latencyRegion is what the Terraform for Route 53 latency records reads about one region.
type latencyRegion struct {
	AWSRegion string `json:"aws_region"`
	Host      string `json:"host"`
	// Addresses holds the records of Host, by type, if it is in the zone.
	Addresses map[string][]netip.Addr `json:"addresses"`
	// CheckAddress is set for a region without IPv4, because Route 53 resolves the host of a check only to IPv4 addresses.
	CheckAddress string `json:"check_address,omitempty"`
	// Checks maps each name that the region serves to the path of its health check.
	Checks map[string]string `json:"checks"`
}

// addLatencyRecords adds the Terraform, and a file for each region.
func (r *renderer) addLatencyRecords(s *Spec) {
	r.addAs(latencyDir+"/main.tf", "route53-latency.tf", member{Spec: s})
	standIns, err := s.awsRegions()
	r.err = cmp.Or(r.err, err)
	for name, standIn := range standIns {
		data, err := json.MarshalIndent(s.latencyRegion(&s.Regions[indexOf(s.Regions, name)], standIn), "", "  ")
		r.files[latencyDir+"/regions/"+name+".json"], r.err = append(data, '\n'), cmp.Or(r.err, err)
	}
}

func (s *Spec) latencyRegion(r *Region, awsRegion string) latencyRegion {
	out := latencyRegion{AWSRegion: awsRegion, Host: s.host(r), Addresses: map[string][]netip.Addr{}, Checks: map[string]string{s.Zone: healthPath}}
	for _, record := range addressRecords(out.Host, r.Addresses) {
		out.Addresses[record.Type] = record.Addresses
	}
	if len(r.Addresses) > 0 && out.Addresses["A"] == nil {
		out.CheckAddress = r.Addresses[0].String()
	}
	for _, m := range s.ModelsOf(r) {
		out.Checks[cmp.Or(m.Host, core.ModelName(m.Name).Label())+"."+s.Zone] = healthPath + "/" + m.Name
	}
	return out
}

// awsRegions returns the AWS region that stands for each region. Route 53 allows a name one latency record for each, so
// the closest pairs are matched first. A region is left out if no AWS region remains.
func (s *Spec) awsRegions() (map[string]string, error) {
	clouds, err := places.Clouds()
	if err != nil {
		return nil, err
	}
	type pair struct {
		region, aws string
		distance    int64
	}
	var pairs []pair
	for i := range s.Regions {
		r := &s.Regions[i]
		at, err := r.coordinates()
		if err != nil {
			return nil, err
		}
		for _, cloud := range clouds {
			if cloud.Code == r.Location {
				pairs = append(pairs, pair{r.Name, cloud.Code, -1}) // ahead of another cloud's region in the same city
			} else {
				pairs = append(pairs, pair{r.Name, cloud.Code, latency.Distance(at, cloud.Location)})
			}
		}
	}
	slices.SortStableFunc(pairs, func(a, b pair) int { return cmp.Compare(a.distance, b.distance) })
	chosen, taken := map[string]string{}, map[string]bool{}
	for _, p := range pairs {
		if aws, isAWS := strings.CutPrefix(p.aws, awsPrefix); isAWS && chosen[p.region] == "" && !taken[aws] {
			chosen[p.region], taken[aws] = aws, true
		}
	}
	return chosen, nil
}

func (r *Region) coordinates() (core.Location, error) {
	if r.Location != "" {
		return places.Lookup(r.Location)
	}
	return places.Lookup(fmt.Sprintf("%f,%f", *r.Lat, *r.Lon))
}
