package latency

import "github.com/rhumb-lb/rhumb/internal/core"

// continent is an area with similar cable routes. Asia is split in three because traffic across it detours through
// Singapore.
type continent uint8

const (
	northAmerica continent = iota
	southAmerica
	europe
	africa
	southAsia // with the Middle East
	southeastAsia
	eastAsia
	oceania
	continents
)

// paces is the RTT in microseconds per 10 km of great circle between two continents; ideal fibre is 100. Pacific
// cables are nearly straight, while the southern continents connect through the north. TestContinentFactorsMatchFit derives
// the values from RTTs between 50 Azure regions (early 2026, CC BY 4.0).
var paces = [continents][]core.Micros{
	northAmerica:  {171},
	southAmerica:  {162, 165},
	europe:        {156, 187, 186},
	africa:        {161, 326, 166, 159},
	southAsia:     {168, 220, 214, 213, 284},
	southeastAsia: {135, 199, 151, 197, 161, 159},
	eastAsia:      {142, 155, 234, 182, 203, 134, 161},
	oceania:       {123, 218, 149, 246, 153, 149, 144, 139},
}

// pace returns the entry of paces for two continents in either order.
func pace(a, b continent) core.Micros { return paces[max(a, b)][min(a, b)] }

// continentOf returns the continent of a location, using borders at whole degrees. Rough borders suffice, because the
// continent selects only the RTT per kilometre, so two nearby points get a low RTT even if a border separates them.
func continentOf(at core.Location) continent {
	lat, lon := at.Lat/1_000_000, at.Lon/1_000_000
	switch {
	case lon < -30 && (lat > 12 || lat > 6 && lon < -77): // down to Panama
		return northAmerica
	case lon < -95:
		return oceania
	case lon < -30:
		return southAmerica
	case lon < 45 && lat > 34, lon < 92 && lat > 44: // with Turkey, and Siberia's west
		return europe
	case lon < 34, lon < 60 && lat < 12:
		return africa
	case lon < 92:
		return southAsia
	case lat > 17:
		return eastAsia
	case lat < -10 || lon > 140:
		return oceania
	default:
		return southeastAsia
	}
}
