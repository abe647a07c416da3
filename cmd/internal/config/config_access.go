package config

import (
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
)

// Issuer is an OpenID Connect provider whose JSON Web Tokens are accepted like API keys.
type Issuer struct {
	// A short name, the same in all regions. Callers appear in logs as NAME:SUBJECT.
	Name string `mapstructure:"name"`
	// The tokens' `iss` claim. Signing keys are discovered at this URL.
	URL string `mapstructure:"url"`
	// The value that the tokens' `aud` claim must contain. For Amazon Cognito's access tokens, the app's `client_id`.
	Audience string `mapstructure:"audience"`
	// Further values that are accepted in place of `audience`.
	Audiences []string `mapstructure:"audiences"`
	// URL of the signing keys, for an issuer without discovery.
	JWKSURL string `mapstructure:"jwks_url"`
	// The claim that identifies the caller. Defaults to `sub`.
	SubjectClaim string `mapstructure:"subject_claim"`
	// Permissions by claim. The first match applies, and a token without one is refused. Empty accepts
	// every token without restrictions.
	Grants []Grant `mapstructure:"grants"`
}

// Grant gives permissions and limits to the tokens that have a certain claim.
type Grant struct {
	// A claim, such as `groups` or `realm_access.roles`. Empty matches every token.
	Claim string `mapstructure:"claim"`
	// The value that the claim must equal or contain.
	Value string `mapstructure:"value"`
	// Models and routes that the caller may use. Empty allows all.
	Models []string `mapstructure:"models"`
	// Regions that may serve the caller. Empty allows all.
	Regions []string `mapstructure:"regions"`
	// Geographies of the regions that may serve the caller. Empty allows all.
	Geographies []string `mapstructure:"geographies"`
	// Hosted providers that may serve the caller. Empty allows none.
	Providers []string `mapstructure:"providers"`
	// Requests per second for each caller at each agent. 0 means no limit.
	Rate float64 `mapstructure:"rate"`
	// Burst size for `rate`. Defaults to one second's worth.
	Burst int `mapstructure:"burst"`
	// The caller's highest queue priority: high, normal (the default) or low.
	Priority string `mapstructure:"priority" case:"lower"`
	// Limits for each caller across the fleet.
	Limits keysfile.Limits `mapstructure:"limits"`
	// The team of `rhumb teams` whose limits the callers share, and to which their usage is billed.
	Team string `mapstructure:"team"`
}

// Route maps a model name that clients send to the models that serve it.
type Route struct {
	// The name that clients send: an alias, or a model's own name.
	Name string `mapstructure:"name"`
	// DNS label of an alias. Derived from the name by default.
	Host string `mapstructure:"host" case:"lower"`
	// The model that serves the name. Defaults to the name itself, unless `split` is set.
	Model string `mapstructure:"model"`
	// Models that share the requests by weight, instead of `model`.
	Split []Target `mapstructure:"split"`
	// What a split keeps together: conversation (the default), request or key.
	SplitBy string `mapstructure:"split_by" case:"lower"`
	// The model that serves a request if no pod of the chosen one can take it.
	Fallback string `mapstructure:"fallback"`
	// Time to wait for a slot before using the fallback. Defaults to 2s.
	FallbackWait time.Duration `mapstructure:"fallback_wait"`
	// Whether the targets and the fallback have the same weights. Only then does more than one of them serve embeddings.
	SameModel bool `mapstructure:"same_model"`
}

// Target is a model that serves a share of a route's requests.
type Target struct {
	// The engine's name for the model.
	Model string `mapstructure:"model"`
	// A Triton model version. Defaults to the latest.
	Version int `mapstructure:"version"`
	// Relative share of the requests. With 0, the model only continues its sequences and stored responses.
	Weight int `mapstructure:"weight"`
}
