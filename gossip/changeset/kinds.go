package changeset

import "github.com/rhumb-lb/rhumb/internal/billing/budget"

// Kinds of record. Members also store and pass on the kinds of later releases.
const (
	Key   = "key"
	Grace = "grace" // a key's previous secret
	Route = "route"
	Model = "model" // an entry of the list of offered models

	ZoneName      = "name"
	RoutingPolicy = "policy"
	Network       = "network"

	RegionRules = "region" // a copy of the rules in an agent's configuration, for the invitation of a rebuilt machine
)

// ZoneKinds lists the kinds that directors apply.
var ZoneKinds = []string{RoutingPolicy, ZoneName, Network}

// Kinds lists all kinds of record.
var Kinds = append([]string{Key, Route, Grace, budget.TeamKind, budget.PriceKind, budget.CorrectionKind, TokenKind, Model, RegionRules}, ZoneKinds...)
