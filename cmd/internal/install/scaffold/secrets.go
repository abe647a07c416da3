package scaffold

import "github.com/rhumb-lb/rhumb/gossip/fleet"

// Secret is a secret that revoking its holder's certificate does not invalidate.
type Secret struct {
	Name   string `json:"name"`
	Remedy string `json:"remedy"` // how to replace it
}

// SecretsOf returns the secrets that a member holds. s is nil for a fleet without a description.
func SecretsOf(s *Spec, role fleet.Role) []Secret {
	all := []Secret{{"the gossip key", "run rhumb gossip key rotate"}}
	switch {
	case s == nil:
		all = append(all, Secret{"its TLS keys, and any admin token or DNS update key that it shared", "replace them on the other members"})
	case s.ACME != "":
		all = append(all, Secret{"a TLS certificate for names of the zone", "revoke it at " + s.ACME + ", or let it expire"})
	case s.Deploy == DeployJoin:
		all = append(all, Secret{"a TLS certificate for names of the zone", "replace the private CA, " + CAFile})
	default:
		all = append(all, Secret{"the TLS key of all gateways and redirectors", "replace " + KeysDir + "/tls.key, its certificate and the private CA"})
	}
	if s != nil && s.Deploy != DeployJoin {
		all = append(all, Secret{"the admin token and TLS key", "delete " + KeysDir + "/admin.*, run rhumb init and deliver the files"})
	}
	if s != nil && s.usesHelm() {
		all = append(all, Secret{"the key for ACME challenges", "delete " + KeysDir + "/acme.key, run rhumb init and deliver the files"})
	}
	if s != nil && s.Prometheus {
		all = append(all, Secret{"the token of Prometheus", "delete " + KeysDir + "/" + ReadTokenFile + ", run rhumb init, and update the machines and Prometheus"})
	}
	if role == fleet.RoleRegion {
		all = append(all, Secret{"the pepper, and its backends' and providers' keys", "replace the latter; the pepper reveals no API key"})
	}
	return append(all, Secret{"any API key that a client sent to it", "run rhumb keys rotate ID"})
}
