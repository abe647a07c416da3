package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/cors"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func (c *checker) corsOrigins(list []string) {
	for i, origin := range list {
		if err := cors.Check(origin); err != nil {
			c.failWith(index("cors_origins", i), err, "")
		}
	}
	c.distinct("cors_origins", list)
}

func (c *checker) issuers(a *Auth) {
	const path = "agent.auth.issuers"
	if len(a.Issuers) > 0 && a.isOff() {
		c.fail(path, "has no effect unless agent.auth.mode is keys", "write mode: keys, or remove this")
	}
	a.IssuerCache = c.resolvePath(a.IssuerCache)
	for n, i := range a.Issuers {
		at := index(path, n)
		for k, g := range i.Grants {
			grant := index(at+".grants", k)
			c.emptyOrOneOf(grant+".priority", g.Priority, "high", "normal", "low")
			for j, m := range g.Models {
				c.modelName(index(grant+".models", j), m)
			}
		}
		options := i.options()
		if setting, err := options.Validate(); err != nil {
			c.failWith(at+"."+setting, err, "")
			continue
		}
		if first := slices.IndexFunc(a.Issuers[:n], func(o Issuer) bool { return o.Name == i.Name || o.URL == i.URL }); first >= 0 {
			c.fail(at, "has the same name or url as "+index(path, first), "remove one, and use grants to tell callers apart")
		}
		if from := cmp.Or(i.JWKSURL, i.URL); isRemoteHTTP(from) {
			c.warn(at, "the signing keys come from "+from+" without TLS, so anyone on the network path can forge tokens", "use an https URL")
		}
	}
}

// isRemoteHTTP reports whether a URL uses plain HTTP to reach another machine.
func isRemoteHTTP(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	addr, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "http" && u.Hostname() != "localhost" && !addr.IsLoopback()
}

// routes checks the model routes, and that no two routes or models share a DNS label.
func (c *checker) routes(a *Agent) {
	labels := map[string]string{}
	for _, m := range a.Models {
		labels[cmp.Or(m.Host, core.ModelName(m.Name).Label())] = m.Name
	}
	for i := range a.Routes {
		at, r := index("agent.routes", i), &a.Routes[i]
		if !c.modelName(at+".name", r.Name) || !c.route(at, r, a) {
			continue
		}
		if first := slices.IndexFunc(a.Routes[:i], func(o Route) bool { return o.Name == r.Name }); first >= 0 {
			c.fail(at+".name", fmt.Sprintf("%q is already the name of %s", r.Name, index("agent.routes", first)), "remove one")
			continue
		}
		if a.lists(r.Name) {
			if r.Host != "" {
				c.fail(at+".host", fmt.Sprintf("has no effect, because %q is a model", r.Name), "set host: in agent.models instead")
			}
			continue
		}
		path, label := at+".host", r.Host
		if label == "" {
			path, label = at+".name", core.ModelName(r.Name).Label()
		}
		if other, taken := labels[label]; c.modelLabel(path, label, Model{Name: r.Name, Host: r.Host}) && taken {
			c.fail(path, fmt.Sprintf("the DNS label %q is already used by %q", label, other), "set host: to another label")
		}
		labels[label] = r.Name
	}
}

// lists reports whether agent.models has a model.
func (a *Agent) lists(name string) bool {
	return slices.ContainsFunc(a.Models, func(m Model) bool { return m.Name == name })
}

// isAlias reports whether name is that of a route which leads only to other models.
func (a *Agent) isAlias(name string) bool {
	return slices.ContainsFunc(a.Routes, func(r Route) bool {
		options := r.Options()
		return r.Name == name && !options.Leads(options.Name)
	})
}

// route checks the settings of one route and reports whether they are consistent.
func (c *checker) route(at string, r *Route, a *Agent) bool {
	c.emptyOrOneOf(at+".split_by", r.SplitBy, "conversation", "request", "key")
	between(c, at+".fallback_wait", r.FallbackWait, 0, time.Hour)
	options := r.Options()
	switch err := options.Validate(); {
	case r.Model != "" && len(r.Split) > 0:
		c.fail(at+".model", "conflicts with split", "list the model in split, with a weight")
	case cmp.Or(r.Model, r.Name) == r.Name && len(r.Split) == 0 && r.Fallback == "":
		c.fail(at, "has no effect", "set model, split or fallback")
	case r.Fallback == "" && r.FallbackWait != 0:
		c.fail(at+".fallback_wait", "has no effect without a fallback", "set fallback, or remove this")
	case err != nil:
		c.failWith(at, err, "")
	default:
		for i, t := range r.Split {
			if !c.doc.Has(index(at+".split", i) + ".weight") {
				c.fail(index(at+".split", i), "has no weight", "write its share, like weight: 10")
			}
			c.target(index(at+".split", i)+".model", t.Model, a)
		}
		c.target(at+".model", r.Model, a)
		c.target(at+".fallback", r.Fallback, a)
		return true
	}
	return false
}

// target checks that a model that a route leads to, if set, is one that engines serve.
func (c *checker) target(path, model string, a *Agent) {
	if model == "" || a.lists(model) {
		return
	}
	switch {
	case a.isAlias(model):
		c.fail(path, fmt.Sprintf("%q is an alias, and a route cannot lead to another route", model), "name the engine's model")
	case a.excludes(model):
		c.warn(path, fmt.Sprintf("%q is not in agent.only_models, so only other regions can serve it", model), "correct the name, or add the model there")
	}
}
