package roster

import (
	"cmp"
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

// ListingsOf returns the listings of a region's agents. There are none until their rosters have arrived.
func ListingsOf(x *Index, region core.RegionID) []*listing.Listing {
	if x == nil {
		return nil
	}
	return x.listings[region]
}

func checkListing(l *listing.Listing) error {
	if l == nil {
		return nil
	}
	if len(l.Models)+len(l.Removed) > maxFollowers {
		return fmt.Errorf("a listing of more than %d names", maxFollowers)
	}
	for i := range l.Models {
		m := &l.Models[i]
		if err := cmp.Or(checkName(m.Name), checkName(cmp.Or(m.Short, m.Name)), checkName(cmp.Or(m.Base, m.Name))); err != nil {
			return err
		}
	}
	return nil
}
