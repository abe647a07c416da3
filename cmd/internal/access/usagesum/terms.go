package usagesum

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
)

// withGatewayTerms adds the prices and corrections of lone gateways to the terms that were saved with some totals: those of
// the given stores, and of any beside the totals. A stopped gateway has not copied the latest ones.
func withGatewayTerms(terms budget.Terms, totals []string, stores []changefile.File) (_ budget.Terms, warnings []string) {
	stores = slices.Clone(stores)
	for _, path := range totals {
		if beside := home.ServeIn(filepath.Dir(path)); !slices.Contains(stores, beside.Store()) {
			stores = append(stores, beside.Store())
		}
	}
	for _, store := range stores {
		book, err := readBook(store)
		if err != nil && !errors.Is(err, os.ErrPermission) { // a user may be allowed to read only the usage
			warnings = append(warnings, "the latest corrections of prices may be missing: "+err.Error())
		}
		terms = terms.Union(budget.TermsOf(&book))
	}
	return terms, warnings
}

func readBook(store changefile.File) (book budget.Book, err error) {
	if store.HasGrown() { // its prices are no longer the latest
		return book, nil
	}
	contents, err := store.Read()
	if err != nil {
		return book, err
	}
	for _, c := range contents.InForce() {
		if budget.Holds(c.Kind) && !c.Remove {
			err = errors.Join(err, book.Set(c.Kind, c.Name, c.ReadRecord))
		}
	}
	return book, err
}
