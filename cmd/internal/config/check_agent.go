package config

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

func (c *checker) agent(a *Agent) {
	if len(a.Name) > 63 || !nameShape.MatchString(a.Name) {
		c.fail("agent.name", fmt.Sprintf("%q is not a valid agent name", a.Name), "use at most 63 characters from a-z, A-Z, 0-9, '.', '_' and '-', unique in the region")
	}
	if err := core.RegionID(a.Region).Validate(); err != nil {
		c.fail("agent.region", fmt.Sprintf("%q is not a valid region name", a.Region), "write a lower-case DNS label, like eu-west")
	}
	if !c.cfg.loaded.standalone {
		c.placement(a)
	}
	c.models(a)
	c.routes(a)
	c.discovery(a)
	c.nonEmpty("agent.listen", len(a.Listen), "list the gateway's addresses, like :8080")
	c.listeners("agent.listen", a.Listen)
	c.listeners("agent.plain_listen", a.PlainListen)
	if len(a.PlainListen) > 0 && a.Auth.Mode == "" {
		c.fail("agent.plain_listen", "needs agent.auth.mode", "set that to keys, or to none to serve everyone")
	}
	c.tls("agent.tls", &a.TLS)
	c.acme("agent", &a.ACME, a.TLS)
	c.oneOf("agent.balance", a.Balance, balance.Names()...)
	if a.Balance == "hash" && len(a.Models) == 0 {
		c.warn("agent.balance", "hash has no key without agent.models, so least-connections is used", "list the models, each with an affinity")
	}
	c.oneOf("agent.cache_overflow", a.CacheOverflow, cacheOverflows...)
	c.canWait("agent.cache_overflow", a.CacheOverflow, a.Balance)
	c.oneOf("agent.spillover", a.Spillover, "faster", "full")
	c.probe(a.Probe)
	between(c, "agent.linger", a.Linger, 0, time.Hour)
	c.limits(a.Limits)
	c.outputFile("agent.state_file", &a.StateFile)
	c.auth(&a.Auth)
	c.issuers(&a.Auth)
	c.upstream(&a.Upstream)
	c.providers(a)
	c.requestRecords(a)
	for i, path := range a.ExtraPaths {
		if err := gateway.CheckExtraPath(path); err != nil {
			c.fail(index("agent.extra_paths", i), err.Error(), "write the path of an inference route, like /v1/score")
		}
	}
	c.distinct("agent.extra_paths", a.ExtraPaths)
	for i, name := range a.AllowControls {
		if !gateway.IsControl(name) {
			c.fail(index("agent.allow_controls", i), fmt.Sprintf("the gateway does not withhold %q", name), "write one field or header, like priority; see docs/keys.md")
		}
	}
}

// placement checks the settings by which directors send clients to the agent.
func (c *checker) placement(a *Agent) {
	if !c.doc.Has("agent.location") {
		c.fail("agent.location", "is missing", "set the region's location, like aws/us-east-1 or {lat: 50.11, lon: 8.68}")
	} else {
		c.location("agent.location", a.Location.Lat, a.Location.Lon)
	}
	c.endpoints(a.Endpoints)
}

// nameShape matches the name of an agent or a pod.
var nameShape = regexp.MustCompile(`^[\w.-]+$`)

func (c *checker) endpoints(list []Endpoint) {
	c.nonEmpty("agent.endpoints", len(list), "list the region's public address: - {url: https://eu-west.example.com, addresses: [192.0.2.10]}")
	var urls []string
	for i, e := range list {
		at := index("agent.endpoints", i)
		parsed, err := core.ParseEndpoint(e.URL, e.Addresses...)
		switch {
		case err != nil || !isHost(parsed.Host):
			c.fail(at+".url", fmt.Sprintf("%q is not a valid endpoint URL", e.URL), "use http or https, a host and an optional port, like https://eu-west.example.com:8443")
		case len(parsed.Addrs) > wire.MaxAddrs:
			c.fail(at+".addresses", fmt.Sprintf("has %d addresses", len(parsed.Addrs)), fmt.Sprintf("list at most %d", wire.MaxAddrs))
		}
		c.addresses(at+".addresses", e.Addresses)
		urls = append(urls, e.URL)
	}
	c.distinct("agent.endpoints", urls)
}

func (c *checker) modelName(path, name string) bool {
	if !core.ModelName(name).Valid() {
		c.fail(path, fmt.Sprintf("%q is not a valid model name", name), "use at most 255 characters from a-z, A-Z, 0-9 and . _ - : / @ +")
		return false
	}
	return true
}

// adapter checks a LoRA adapter, which is a model that names a base model.
func (c *checker) adapter(at string, m *Model, all []Model) {
	if c.modelName(at+".base", m.Base) && slices.ContainsFunc(all, func(base Model) bool { return base.Name == m.Base && base.Base != "" }) {
		c.fail(at+".base", fmt.Sprintf("%q is an adapter", m.Base), "name a model that has no base itself")
	}
	if *m != (Model{Name: m.Name, Base: m.Base, Host: m.Host}) {
		c.fail(at+".base", "makes this an adapter, which uses the settings of its base model", "keep only name, base and host")
	}
}

// maxSlots is the highest slot count that a pod may be given. It is far above any real batch size, so a
// larger value must be a typo.
const maxSlots = 65536

func (c *checker) models(a *Agent) {
	list := a.Models
	if err := roster.ExcessOf(list, func(m Model) string { return m.Name }).Err(); err != nil {
		c.warn(index("agent.models", roster.MaxNames), err.Error(), roster.ExcessRemedy)
	}
	names, labels := map[string]int{}, map[string]int{}
	for i, m := range list {
		at := index("agent.models", i)
		between(c, at+".slots", m.Slots, 0, maxSlots)
		between(c, at+".worker_slots", m.WorkerSlots, 0, maxSlots)
		if m.CacheTokens != 0 {
			between(c, at+".cache_tokens", m.CacheTokens, minCacheTokens, math.MaxInt32)
		}
		if m.Base != "" {
			c.adapter(at, &m, list)
		} else {
			c.balance(at, &m, a.Balance)
			c.generation(at, &m)
			c.cacheOverflow(at, &m, a)
		}
		if !c.modelName(at+".name", m.Name) {
			continue
		}
		if first, duplicate := names[m.Name]; duplicate {
			c.fail(at+".name", fmt.Sprintf("%q is already the name of %s", m.Name, index("agent.models", first)), "remove one")
			continue
		}
		names[m.Name] = i
		c.served(at+".name", m.Name, a)
		path, label := at+".host", m.Host
		if label == "" {
			path, label = at+".name", core.ModelName(m.Name).Label()
		}
		if !c.modelLabel(path, label, m) {
			continue
		}
		if first, duplicate := labels[label]; duplicate {
			c.fail(path, fmt.Sprintf("the DNS label %q is already used by model %q", label, list[first].Name), "set host: to another label")
			continue
		}
		labels[label] = i
	}
}

// generation checks a model's retry, resume and queueing settings.
func (c *checker) generation(at string, m *Model) {
	c.emptyOrOneOf(at+".profile", m.Profile, resume.Names()...)
	c.emptyOrOneOf(at+".replay", m.Replay, "on", "off")
	c.emptyOrOneOf(at+".resume", m.Resume, "on", "off")
	c.emptyOrOneOf(at+".tool_calls", m.ToolCalls, "stream", "whole")
	c.emptyOrOneOf(at+".queue_order", m.QueueOrder, "oldest", "newest")
	if m.QueueWait != 0 {
		between(c, at+".queue_wait", m.QueueWait, time.Millisecond, time.Hour)
	}
}

// balance checks a model's load balancing settings. The parameter all is the value of agent.balance, which
// applies unless the model sets its own. An affinity (hash key) without the hash algorithm is rejected,
// because it would wrongly suggest that sessions are sticky.
func (c *checker) balance(at string, m *Model, all string) {
	c.emptyOrOneOf(at+".balance", m.Balance, balance.Names()...)
	name := cmp.Or(m.Balance, all)
	_, err := core.ParseAffinity(m.Affinity)
	switch {
	case err != nil:
		c.fail(at+".affinity", err.Error(), "for example, use header:X-Session")
	case m.Affinity != "" && name != "hash":
		c.fail(at+".affinity", "has no effect without balance: hash", "add balance: hash, or remove it")
	case m.Affinity == "" && name == "hash":
		c.fail(at+".affinity", "is required with balance: hash", "set the hash key: header:X-Session, cookie:NAME, key, uri, client or prompt")
	case m.Affinity == "prompt":
		c.warn(at+".affinity", "hashes only the first 256 bytes, so requests with one system prompt all get the same key", "use balance: cache-aware")
	}
}

var cacheOverflows = []string{"spill", "wait", "ignore"}

// minCacheTokens rejects a cache_tokens that was meant in thousands of tokens, or in gigabytes.
const minCacheTokens = 8000

// cacheOverflow checks the value of cache_overflow that applies to a model.
func (c *checker) cacheOverflow(at string, m *Model, a *Agent) {
	c.emptyOrOneOf(at+".cache_overflow", m.CacheOverflow, cacheOverflows...)
	if m.CacheOverflow != "" || m.Balance != "" {
		c.canWait(at+".cache_overflow", cmp.Or(m.CacheOverflow, a.CacheOverflow), cmp.Or(m.Balance, a.Balance))
	}
}

// canWait rejects cache_overflow: wait with an algorithm that hashes no prompts.
func (c *checker) canWait(path, overflow, algorithm string) {
	if overflow == "wait" && algorithm != balance.CacheAwareName {
		c.fail(path, fmt.Sprintf("wait has no effect with balance: %s, which recognizes no conversations", algorithm), "set balance: cache-aware, or cache_overflow: spill")
	}
}

// modelLabel checks a model's explicit or derived DNS label.
func (c *checker) modelLabel(path, label string, m Model) bool {
	if m.Host != "" {
		return c.hostLabel(path, label)
	}
	if use := core.ReservedLabel(label); use != "" || label == "" || len(m.Name) > 63 {
		why := fmt.Sprintf("maps to the DNS label %q, which is reserved for %s", label, use)
		switch {
		case len(m.Name) > 63:
			why = "is too long for a DNS label"
		case label == "":
			why = "has no letter or digit for a DNS label"
		}
		c.fail(path, fmt.Sprintf("%q %s", m.Name, why), "set host: to an explicit label")
		return false
	}
	return true
}

// Bounds of the interval between canaries (synthetic inference probes). At the minimum, the probes cost
// about 0.1% of a busy pod's capacity. Above the maximum, they would find failures too late.
const (
	minCanaryInterval = 10 * time.Second
	maxCanaryInterval = time.Hour
	// maxCanaryText is the size limit of a canary's prompt, in bytes. It allows only a few sentences, which
	// keeps the probe cheap.
	maxCanaryText = 1024
)

func (c *checker) probe(p Probe) {
	// Above 5 s, a pod's load metrics would be too old to use after one failed scrape.
	between(c, "agent.probe.interval", p.Interval, 100*time.Millisecond, 5*time.Second)
	between(c, "agent.probe.timeout", p.Timeout, 100*time.Millisecond, time.Minute)
	every, err := p.canaryInterval()
	if err != nil {
		c.fail("agent.probe.canary", err.Error(), "use off or an interval, like 30s")
	} else if every != 0 {
		between(c, "agent.probe.canary", every, minCanaryInterval, maxCanaryInterval)
		if p.LetSleep {
			c.fail("agent.probe.canary", "would wake the pods that let_sleep leaves alone", "remove one of them")
		}
	}
	if p.CanaryText == "" || len(p.CanaryText) > maxCanaryText {
		c.fail("agent.probe.canary_text", fmt.Sprintf("has %d bytes", len(p.CanaryText)), fmt.Sprintf("use a prompt of 1 to %d bytes", maxCanaryText))
	}
}

// limits rejects limits too low for any request to meet or too high to have an effect.
func (c *checker) limits(l Limits) {
	const kib, mib, gib = strict.Size(1 << 10), strict.Size(1 << 20), strict.Size(1 << 30)
	between(c, "agent.limits.body", l.Body, kib, 16*gib)
	between(c, "agent.limits.header", l.Header, 8*kib, mib)
	between(c, "agent.limits.header_timeout", l.HeaderTimeout, time.Second, 10*time.Minute)
	between(c, "agent.limits.connect_timeout", l.ConnectTimeout, 10*time.Millisecond, time.Minute)
	between(c, "agent.limits.first_byte_timeout", l.FirstByteTimeout, time.Second, 24*time.Hour)
	between(c, "agent.limits.queue", l.Queue, 0, 1<<20)
	if l.QueueWait != 0 {
		between(c, "agent.limits.queue_wait", l.QueueWait, time.Millisecond, time.Hour)
	}
	c.oneOf("agent.limits.share_by", l.ShareBy, "team", "key")
	between(c, "agent.limits.low_share", l.LowShare, 0.01, 1)
	between(c, "agent.limits.total_timeout", l.TotalTimeout, 0, 24*time.Hour)
	between(c, "agent.limits.read_timeout", l.ReadTimeout, time.Second, 24*time.Hour)
	between(c, "agent.limits.write_timeout", l.WriteTimeout, time.Second, 24*time.Hour)
	between(c, "agent.limits.idle_timeout", l.IdleTimeout, time.Second, time.Hour)
	between(c, "agent.limits.stream_idle_timeout", l.StreamIdleTimeout, time.Second, 24*time.Hour)
	between(c, "agent.limits.pod_grace", l.PodGrace, 0, 24*time.Hour)
	between(c, "agent.limits.resume_wait", l.ResumeWait, 0, time.Hour)
	if l.StreamKeepAlive != 0 {
		between(c, "agent.limits.stream_keep_alive", l.StreamKeepAlive, 100*time.Millisecond, time.Hour)
	}
	between(c, "agent.limits.drain_timeout", l.DrainTimeout, 0, 24*time.Hour)
	// No machine has the ports, file descriptors and memory for more than ten million connections.
	between(c, "agent.limits.connections", l.Connections, 1, 10_000_000)
	between(c, "agent.limits.connections_per_client", l.ConnectionsPerClient, 1, 10_000_000)
	between(c, "agent.limits.connection_age", l.ConnectionAge, 10*time.Second, 24*time.Hour)
	between(c, "agent.limits.http2_streams", l.HTTP2Streams, 1, 100_000)
	between(c, "agent.limits.http2_window", l.HTTP2Window, 64*kib, 128*mib)
	between(c, "agent.limits.http2_buffer", l.HTTP2Buffer, mib, 1024*gib)
	if l.Memory != 0 {
		between(c, "agent.limits.memory", l.Memory, 64*mib, 1024*gib)
	}
}

// auth checks gateway authentication. It rejects a keys file without mode "keys", because the
// gateway would look protected while accepting every client.
func (c *checker) auth(a *Auth) {
	c.emptyOrOneOf("agent.auth.mode", a.Mode, "none", "keys")
	if a.isOff() {
		for _, x := range [...]struct{ path, file string }{{"agent.auth.keys_file", a.KeysFile}, {"agent.auth.pepper_file", a.PepperFile}} {
			if x.file != "" {
				c.fail(x.path, "has no effect unless agent.auth.mode is keys", "write mode: keys, or remove this")
			}
		}
		return
	}
	keygen, pepper := optional, optional
	if a.Mode == "keys" {
		keygen, pepper = "rhumb keygen key ID --keys FILE", "rhumb keygen pepper"
	}
	if len(a.Issuers) > 0 || c.cfg.PolicyFile != "" {
		keygen = optional
	}
	if c.cfg.loaded.standalone && a.hasOnlyIssuers() && a.PepperFile == "" {
		pepper = optional
	}
	c.file("agent.auth.keys_file", &a.KeysFile, keygen)
	c.file("agent.auth.pepper_file", &a.PepperFile, pepper)
}
