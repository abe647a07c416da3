package policy

import (
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// continents lists countries by UN M49 region. Kosovo is added to Europe, and the subantarctic islands to
// Antarctica.
var continents = map[string]string{
	"africa": "AO BF BI BJ BW CD CF CG CI CM CV DJ DZ EG EH ER ET GA GH GM GN GQ GW IO KE KM LR LS LY MA MG ML MR MU MW MZ NA NE NG " +
		"RE RW SC SD SH SL SN SO SS ST SZ TD TG TN TZ UG YT ZA ZM ZW",
	"antarctica": "AQ BV GS HM TF",
	"asia": "AE AF AM AZ BD BH BN BT CN CY GE HK ID IL IN IQ IR JO JP KG KH KP KR KW KZ LA LB LK MM MN MO MV MY NP OM PH PK PS QA SA " +
		"SG SY TH TJ TL TM TR TW UZ VN YE",
	"europe": "AD AL AT AX BA BE BG BY CH CZ DE DK EE ES FI FO FR GB GG GI GR HR HU IE IM IS IT JE LI LT LU LV MC MD ME MK MT NL NO " +
		"PL PT RO RS RU SE SI SJ SK SM UA VA XK",
	"north-america": "AG AI AW BB BL BM BQ BS BZ CA CR CU CW DM DO GD GL GP GT HN HT JM KN KY LC MF MQ MS MX NI PA PM PR SV SX TC TT US VC VG VI",
	"oceania":       "AS AU CC CK CX FJ FM GU KI MH MP NC NF NR NU NZ PF PG PN PW SB TK TO TV UM VU WF WS",
	"south-america": "AR BO BR CL CO EC FK GF GY PE PY SR UY VE",
}

// continentOf maps country codes to continents.
var continentOf = func() map[string]string {
	out := map[string]string{}
	for name, countries := range continents {
		for _, code := range strings.Fields(countries) {
			out[code] = name
		}
	}
	return out
}()

// names returns the place names that match a cell, most specific first: "US-CA", "US", "north-america".
// "GB-ENG/LND" matches "GB-LND". Relocated networks match their GeoIP location, so that a region's RTT reports
// cannot bypass a policy.
func names(cell core.CellID) []string {
	cell = cell.Home()
	out := []string{string(cell)}
	code, _, part := strings.Cut(string(cell), "-")
	continent, ok := continentOf[code]
	if !ok {
		return out // an operator-defined cell or the unknown cell
	}
	if state, county, within := strings.Cut(string(cell), "/"); within {
		out = []string{code + "-" + county, state}
	}
	if part {
		out = append(out, code)
	}
	return append(out, continent)
}

// known reports whether place is a continent or starts with a known country code.
func known(place string) bool {
	code, _, _ := strings.Cut(place, "-")
	return continentOf[code] != "" || continents[place] != ""
}
