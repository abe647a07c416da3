package usagesum

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/routesfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// withGatewayTerms adds the prices and corrections in files of changes, and in those beside the given totals, to the terms
// that were saved with these. A stopped gateway has not copied the latest ones.
func withGatewayTerms(terms budget.Terms, stores, changeFiles []string) (_ budget.Terms, warnings []string) {
	files := slices.Clone(changeFiles)
	for _, path := range stores {
		files = append(files, filepath.Join(filepath.Dir(path), home.RoutesName))
	}
	slices.Sort(files)
	for _, path := range slices.Compact(files) {
		var o agent.Options
		err := routesfile.Apply(path, &o)
		if err != nil && !errors.Is(err, os.ErrPermission) { // a user may be allowed to read only the usage
			warnings = append(warnings, "the latest corrections of prices may be missing: "+err.Error())
		}
		terms = terms.Union(budget.TermsOf(&o.Book))
	}
	return terms, warnings
}
