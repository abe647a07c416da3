package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/operator"
)

// checkNoneMissed returns an error that names the members which a renewal of the whole fleet has left out. It knows them from
// the keys directory, the fleet's description and live, a director's list.
func (f *renewFlags) checkNoneMissed(all renewals, live []operator.Certificate) error {
	joined := scaffold.Joined(f.dir)
	known := slices.Concat(joined, f.keyless)
	if spec, err := scaffold.Load(string(scaffold.DirOf(scaffold.Keys(f.dir).FleetCert()))); err == nil && spec.Deploy != scaffold.DeployJoin {
		known = append(known, spec.Members()...)
	}
	for _, c := range live {
		name, _, _ := strings.Cut(c.Member, "/")
		known = append(known, name)
	}
	var toInvite, others []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(known))) {
		switch {
		case slices.Contains(f.revoked, name), slices.ContainsFunc(all, func(r renewal) bool { return r.Name == name }):
		case slices.Contains(joined, name):
			toInvite = append(toInvite, name)
		default:
			others = append(others, name)
		}
	}
	var problems []error
	if len(toInvite) > 0 {
		problems = append(problems, fmt.Errorf("not renewed: %s, which hold their own keys; run rhumb invite %s",
			strings.Join(toInvite, ", "), strings.Join(toInvite, " ")))
	}
	if len(others) > 0 {
		problems = append(problems, fmt.Errorf("not renewed: %s, for lack of their certificates from this fleet's CA; with each NAME.pem in %s, run rhumb renew %s",
			strings.Join(others, ", "), f.dir, strings.Join(others, " ")))
	}
	return errors.Join(problems...)
}
