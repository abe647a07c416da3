// Package provider sends requests to hosted providers of OpenAI's API when no pod of the fleet can take them.
//
// Read config.go and set.go for the state, resort.go for the choice of a provider, and claim.go and transport.go for a
// request to one. Only operators probe providers: health.go judges them by their responses to clients' requests.
package provider

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// ResponseHeader names the provider that served a response.
const ResponseHeader = "Rhumb-Provider"

// Config describes a provider.
type Config struct {
	// Name identifies the provider in API keys, responses and records. Agents that use the same name share its limits.
	Name string
	// URL replaces /v1 in the paths of requests.
	URL string
	// Credential is sent in Header, or as a bearer token if that is empty or Authorization.
	Credential, Header string
	// Roots verify the provider's certificate. Nil uses the system's.
	Roots *x509.CertPool
	// Models maps the fleet's names of models to the provider's.
	Models map[core.ModelName]string
	// SameModels are those for which the provider has the fleet's own weights. It serves the embeddings of no other.
	SameModels []core.ModelName
	// Drop lists the fields that are not sent, and Rename maps fields of chats to the provider's names. Preset names
	// defaults for both.
	Preset string
	Drop   []string
	Rename map[string]string
	// Geographies are the labels that a request's [core.Residency] is checked against.
	Geographies []string
	// Concurrency and TokensPerDay are fleet-wide limits. Zero means none.
	Concurrency, TokensPerDay int64
}

// serves reports whether the provider may serve a model, or with embeds its embeddings.
func (c *Config) serves(model core.ModelName, embeds bool) bool {
	return c.Models[model] != "" && (!embeds || slices.Contains(c.SameModels, model))
}

// Validate returns the name of the first invalid setting, and an error of the form "problem; remedy".
func (c *Config) Validate() (setting string, err error) {
	if core.RegionID(c.Name).Validate() != nil {
		return "name", fmt.Errorf("%q is not a valid name; use a-z, 0-9 and inner hyphens", c.Name)
	}
	base, _, err := c.parseURL()
	if err != nil {
		return "url", err
	}
	if last := path.Base(base.Path); last == "completions" || last == "embeddings" {
		return "url", errors.New("is the URL of one operation; write the API's base URL, like https://api.example.com/v1")
	}
	if err := core.CheckGeographies(c.Geographies); err != nil {
		return "geographies", err
	}
	if setting, err := c.validateFields(); err != nil {
		return setting, err
	}
	switch {
	case len(c.Models) == 0:
		return "models", errors.New("is missing; list the models that the provider may serve")
	case c.Concurrency < 0 || c.Concurrency > quota.MaxCount:
		return "concurrency", fmt.Errorf("%d is out of range; write 0 (no limit) or a number of requests", c.Concurrency)
	default:
		return c.limits().Validate()
	}
}

func (c *Config) limits() quota.Limits {
	return quota.Limits{ConcurrentStreams: c.Concurrency, TokensPerDay: c.TokensPerDay}
}

// parseURL never quotes the URL in its error, since that may hold a secret.
func (c *Config) parseURL() (*url.URL, core.Endpoint, error) {
	base, err := url.Parse(c.URL)
	if err == nil && base.User == nil && base.Fragment == "" {
		if endpoint, err := core.ParseEndpoint(base.Scheme + "://" + base.Host); err == nil {
			return base, endpoint, nil
		}
	}
	return nil, core.Endpoint{}, errors.New("is not an http or https URL without a user; write the API's base URL, like https://api.example.com/v1")
}
