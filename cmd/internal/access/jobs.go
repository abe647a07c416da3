package access

import (
	"context"
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// CheckZone returns an error unless a store is the fleet with the given DNS name.
func CheckZone(ctx context.Context, s Store, zone string) error {
	var o adminapi.Overview
	if err := s.Fetch(ctx, overviewPath, &o); err != nil {
		// The cause is not wrapped, for the reason in takeSurvey.
		return fmt.Errorf("nothing was changed, because the fleet's name could not be checked at a director: %s", err.Error())
	}
	if found := strings.TrimSuffix(o.Zone, "."); !strings.EqualFold(found, strings.TrimSuffix(zone, ".")) {
		return Invalid(fmt.Errorf("this is the fleet %q, not %s; check --zone and the credential", found, zone))
	}
	return nil
}
