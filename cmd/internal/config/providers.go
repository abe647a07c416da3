package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
)

// Provider is a hosted provider of OpenAI's API.
type Provider struct {
	// The name that keys list. Agents that use the same name share its limits.
	Name string `mapstructure:"name"`
	// Base URL of the API, such as `https://api.example.com/openai/v1`.
	URL string `mapstructure:"url"`
	// File containing the provider's API key.
	CredentialFile string `mapstructure:"credential_file"`
	// Header that carries the key. Defaults to a bearer token in Authorization.
	Header string `mapstructure:"header"`
	// CA certificates that verify the provider. Defaults to the system's.
	CAFile string `mapstructure:"ca_file"`
	// Required. The models that the provider may serve.
	Models []ProviderModel `mapstructure:"models"`
	// Defaults for `drop`, `rename` and `header`: `openai`, `azure` or `compatible`.
	Preset string `mapstructure:"preset"`
	// Top-level fields that are not sent. Those that determine the form of the response cannot be listed.
	Drop []string `mapstructure:"drop"`
	// Top-level fields of chats that the provider knows by another name.
	Rename []ProviderField `mapstructure:"rename"`
	// The provider's geography labels. Without any, it serves no request that is bound to a geography.
	Geographies []string `mapstructure:"geographies"`
	// Requests in progress across the fleet. 0 means no limit.
	Concurrency int64 `mapstructure:"concurrency"`
	// Input and output tokens per UTC day across the fleet. 0 means no limit.
	TokensPerDay int64 `mapstructure:"tokens_per_day"`
}

// ProviderModel maps one of the fleet's models to a provider's.
type ProviderModel struct {
	// The fleet's name for the model. For an alias, name the model that it leads to.
	Name string `mapstructure:"name"`
	// The provider's name for it. Defaults to `name`.
	As string `mapstructure:"as"`
	// Whether the provider's model has the same weights. Only then does it serve embeddings.
	SameModel bool `mapstructure:"same_model"`
}

// ProviderField maps a field of a request to a provider's.
type ProviderField struct {
	// The name that clients send.
	Name string `mapstructure:"name"`
	// The provider's name for it.
	As string `mapstructure:"as"`
}

const providersPath = "agent.providers"

// wrappedCredential matches a key that was copied with its surroundings from a script, a header or an environment file.
var wrappedCredential = regexp.MustCompile(`^(["'{]|(?i:(authorization: *)?bearer) |(export +)?[A-Za-z_]\w* *= *[^=])`)

func (c *checker) providers(a *Agent) {
	mayHaveKeys := !a.Auth.isOff() || len(a.Backends) > 0 // rhumb serve keeps them in its state directory
	if len(a.Providers) > 0 && !mayHaveKeys {
		c.fail(providersPath, "has no effect unless agent.auth.mode is keys, since only keys that list a provider use it", "write mode: keys, or remove this")
	}
	for i := range a.Providers {
		at, p := index(providersPath, i), &a.Providers[i]
		c.file(at+".ca_file", &p.CAFile, optional)
		c.credential(at, &p.CredentialFile, p.Header)
		c.providerModels(at+".models", p.Models, a)
		settings := p.settings()
		if setting, err := settings.Validate(); err != nil {
			c.failWith(at+"."+setting, err, "")
		} else if isRemoteHTTP(p.URL) {
			c.warn(at+".url", "sends prompts and the credential without TLS", "use an https URL")
		}
		if first := slices.IndexFunc(a.Providers[:i], func(o Provider) bool { return o.Name == p.Name }); first >= 0 {
			c.fail(at+".name", fmt.Sprintf("%q is already the name of %s", p.Name, index(providersPath, first)), "rename one")
		}
	}
}

func (c *checker) providerModels(path string, models []ProviderModel, a *Agent) {
	var names []string
	for i, m := range models {
		names = append(names, m.Name)
		if at := index(path, i) + ".name"; c.modelName(at, m.Name) && a.isAlias(m.Name) {
			c.fail(at, fmt.Sprintf("%q is an alias", m.Name), "name the model that it leads to")
		}
	}
	c.distinct(path, names)
}

// providerFiles checks the contents of the files that providers name.
func (c *checker) providerFiles(providers []Provider) {
	for i, p := range providers {
		path := index(providersPath, i) + ".credential_file"
		key := checkContent(c, path, p.CredentialFile, ReadCredential, "write the provider's key as the file's only line")
		if wrappedCredential.MatchString(key) {
			c.warn(path, `begins with a quote, "Bearer " or NAME=, which is sent as part of the key`, "write only the key itself")
		}
		checkContent(c, index(providersPath, i)+".ca_file", p.CAFile, readCAs, "name the certificate of the CA that signed the provider's certificate")
	}
}

// providersOfKeys warns of the first key that lists a provider which this agent lacks.
func (c *checker) providersOfKeys(path string, keys []keyring.Key) {
	for _, k := range keys {
		for _, name := range k.Providers {
			if !slices.ContainsFunc(c.cfg.Agent.Providers, func(p Provider) bool { return p.Name == name }) {
				c.warn(path, fmt.Sprintf("key %q lists the provider %q, which this agent does not have", k.ID, name), "correct the name, or add it to "+providersPath)
				return
			}
		}
	}
}

// settings returns the provider's options that need no file.
func (p *Provider) settings() provider.Config {
	o := provider.Config{
		Name: p.Name, URL: p.URL, Header: p.Header, Models: map[core.ModelName]string{},
		Geographies: p.Geographies, Concurrency: p.Concurrency, TokensPerDay: p.TokensPerDay,
		Preset: p.Preset, Drop: p.Drop, Rename: map[string]string{},
	}
	for _, field := range p.Rename {
		o.Rename[field.Name] = field.As
	}
	for _, m := range p.Models {
		o.Models[core.ModelName(m.Name)] = cmp.Or(m.As, m.Name)
		if m.SameModel {
			o.SameModels = append(o.SameModels, core.ModelName(m.Name))
		}
	}
	return o
}

func (a *Agent) providerOptions() (all []provider.Config, err error) {
	for i, p := range a.Providers {
		o := p.settings()
		if o.Credential, err = readIfSet(p.CredentialFile, ReadCredential); err != nil {
			return nil, fmt.Errorf("%s.credential_file: %w", index(providersPath, i), err)
		}
		if o.Roots, err = readIfSet(p.CAFile, readCAs); err != nil {
			return nil, fmt.Errorf("%s.ca_file: %w", index(providersPath, i), err)
		}
		all = append(all, o)
	}
	return all, nil
}
