package changeset

// TokenKind is the kind of change that marks an imported token as used. It is submitted together with the token's key
// and never removed, so it outlasts the key however that ends. Agents ignore it.
const TokenKind = "token"

// Limits on a fleet's changes. Only submissions are checked, so that members never differ by them.
const (
	MaxRecords = 250_000 // including removed ones
	MaxRoutes  = 256     // as many as a status can list
)
