package latency

import "github.com/rhumb-lb/rhumb/regions"

// continent is a part of the world as cables have it. Asia is three: no cable crosses its middle, so that what
// goes from one end to the other goes round by Singapore.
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

// paces are how many microseconds a round trip takes for ten kilometres of great circle, within a continent
// (the last of each row) and between two; light in fibre takes 100. Across the Pacific cables are nearly
// straight, and between the southern continents all goes by the north. TestPacesAreTheFit makes them of the round
// trips between 50 Azure regions (early 2026, CC BY 4.0).
var paces = [continents][]regions.Micros{
	northAmerica:  {171},
	southAmerica:  {162, 165},
	europe:        {156, 187, 186},
	africa:        {161, 326, 166, 159},
	southAsia:     {168, 220, 214, 213, 284},
	southeastAsia: {135, 199, 151, 197, 161, 159},
	eastAsia:      {142, 155, 234, 182, 203, 134, 161},
	oceania:       {123, 218, 149, 246, 153, 149, 144, 139},
}

// pace is that between two continents, in either direction.
func pace(a, b continent) regions.Micros { return paces[max(a, b)][min(a, b)] }

// continentOf draws borders along whole degrees. That will do: only the pace changes at one, so that those who
// are near each other across it are so still.
func continentOf(at regions.Location) continent {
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
