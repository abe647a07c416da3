package access

import (
	"context"
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// CheckZone returns an error unless a store is the fleet with the given DNS name.
func CheckZone(ctx context.Context, s Store, zone string) error {
	var o adminapi.Overview
	if err := s.Fetch(ctx, overviewPath, &o); err != nil {
		// The cause is not wrapped, for the reason in surveyFor.
		return fmt.Errorf("nothing was changed, because the fleet's name could not be checked at a director: %s", err.Error())
	}
	if found := strings.TrimSuffix(o.Zone, "."); !strings.EqualFold(found, strings.TrimSuffix(zone, ".")) {
		return Invalid(fmt.Errorf("this is the fleet %q, not %s; check --zone and the credential", found, zone))
	}
	return nil
}

// CheckJobsAreTrusted returns an error if a running member would reject the changes that a job signs. It would then go on
// accepting the keys that the job revokes.
func CheckJobsAreTrusted(ctx context.Context, s Store) (warnings []string, err error) {
	o, err := awaitVersions(ctx, s)
	if err != nil {
		return nil, fmt.Errorf("nothing was changed, because the members' releases could not be checked: %w", err)
	}
	older, down := membersWithout(o, func(r diagnostics.Report) bool { return r.TrustsJobs })
	if len(older) > 0 {
		return nil, fmt.Errorf("nothing was changed, because a credential's changes need a later release than 0.7.0; upgrade and restart %s", strings.Join(older, ", "))
	}
	if len(down) > 0 {
		warnings = append(warnings, "these members are down, and must return with a later release than 0.7.0: "+strings.Join(down, ", "))
	}
	return warnings, nil
}
