package config

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/podsfile"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery/kube"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// CountsFile returns the file that keeps the keys' counts across restarts, or "" if the agent stores nothing.
func (a *Agent) CountsFile() string {
	if a.StateFile == "" && a.Usage.File != "" {
		return a.Usage.File + ".limits"
	}
	return a.StateFile
}

// AgentOptions reads the referenced files and returns the agent's options. The caller sets the
// logger, registry and version. c.Agent must not be nil.
func (c *Config) AgentOptions(now time.Time) (agent.Options, error) {
	a, o := c.Agent, agent.DefaultOptions()
	o.Region, o.Standalone = core.RegionID(a.Region), c.loaded.standalone
	err := c.applyMembership(&o, now)
	if err != nil {
		return o, err
	}
	o.Gossip.Name = a.Region + "/" + a.Name
	o.Gossip.ChangesFile = c.changesFile(a.StateFile, o.Gossip.Name)
	waits := map[core.ModelName]time.Duration{}
	for i, m := range a.Models {
		affinity, err := core.ParseAffinity(m.Affinity)
		if err != nil {
			return o, fmt.Errorf("%s.affinity: %w", index("agent.models", i), err)
		}
		route := proxy.Route{NoReplay: m.Replay == "off", NoResume: m.Resume == "off", WholeCalls: m.ToolCalls == "whole"}
		if m.Profile != "" {
			if route.Profile, err = resume.NewProfile(m.Profile); err != nil {
				return o, fmt.Errorf("%s.profile: %w", index("agent.models", i), err)
			}
		}
		if m.QueueWait > 0 {
			waits[core.ModelName(m.Name)] = m.QueueWait
			fullName := core.ModelName(m.Name + engine.Named(engine.Ollama).DefaultTag)
			waits[fullName] = cmp.Or(waits[fullName], m.QueueWait)
		}
		o.Models = append(o.Models, agent.Model{
			Name: core.ModelName(m.Name), Host: m.Host, Balance: m.Balance, Affinity: affinity, Route: route,
			Base: core.ModelName(m.Base), TrustVersion: m.Resume == "on", Slots: m.Slots, WorkerSlots: m.WorkerSlots,
			NewestFirst: m.QueueOrder == "newest", CacheOverflow: m.CacheOverflow, CacheTokens: int64(m.CacheTokens),
		})
	}
	for _, name := range a.ExpectedModels {
		if !a.lists(name) {
			o.Models = append(o.Models, agent.Model{Name: core.ModelName(name)})
		}
	}
	o.OnlyModels, o.ExtraPaths = strict.Names[core.ModelName](a.OnlyModels), a.ExtraPaths
	if err := a.setSources(&o); err != nil {
		return o, err
	}
	if o.Upstream, err = a.Upstream.options(); err != nil {
		return o, err
	}
	if o.Providers, err = a.providerOptions(); err != nil {
		return o, err
	}
	if o.Admin, err = c.adminOptions(); err != nil {
		return o, err
	}
	if o.TLS, err = listenerTLS("agent.tls", a.TLS, a.ACME); err != nil {
		return o, err
	}
	if o.SpillTLS, err = c.GatewayTrust(); err != nil {
		return o, fmt.Errorf("fleet.gateway_ca_file: %w", err)
	}
	if o.Keys, err = a.Auth.keys(); err != nil {
		return o, err
	}
	o.Balance, o.StateFile = a.Balance, a.CountsFile()
	o.CacheOverflow = a.CacheOverflow
	o.SpillOnlyWhenFull = a.Spillover == "full"
	c.applyAccess(&o)
	o.OwnRules = names.Rules{Routes: o.Routes, OnlyModels: o.OnlyModels}
	o.Probe = agent.Probe{Interval: a.Probe.Interval, Timeout: a.Probe.Timeout, LetSleep: a.Probe.LetSleep}
	if o.Canary.Every, err = a.Probe.canaryInterval(); err != nil {
		return o, fmt.Errorf("agent.probe.canary: %w", err)
	}
	o.Canary.Text, o.FixedSlots = a.Probe.CanaryText, !a.LearnSlots
	o.Listen, o.PlainListen, o.TrustedProxies, o.PreferHTTP2 = a.Listen, a.PlainListen, c.TrustedProxies, c.PreferHTTP2
	a.Limits.apply(&o)
	o.Connections.ProxyProtocol = c.ProxyProtocol
	a.applyRecords(&o)
	o.Admit.Waits = waits
	o.Draining = a.Draining
	o.Linger, o.Countries = a.Linger, geo.CountryOf
	return o, nil
}

// applyMembership puts the agent's identity, gossip settings, location and endpoints into o, unless it is standalone.
func (c *Config) applyMembership(o *agent.Options, now time.Time) error {
	if o.Standalone {
		return nil
	}
	a := c.Agent
	id, roots, err := c.identity(now)
	if err != nil {
		return err
	}
	if id.Cert.Role != fleet.RoleRegion || id.Cert.Name != a.Region {
		return fmt.Errorf("fleet.cert_file: the certificate belongs to the %s %q, not region %q; issue one with rhumb keygen region %s",
			id.Cert.Role, id.Cert.Name, a.Region, a.Region)
	}
	if o.Gossip, err = c.gossipOptions(id, roots); err != nil {
		return err
	}
	o.Location = microdegrees(a.Location.Lat, a.Location.Lon)
	o.Endpoints, err = a.endpoints(id.Cert)
	return err
}

// canaryInterval returns the time between canaries (synthetic inference probes), or 0 if they are off.
func (p Probe) canaryInterval() (time.Duration, error) {
	if on, isBool := userfile.ParseBool(p.Canary); isBool && !on {
		return 0, nil
	}
	every, ok := userfile.ParseDuration(p.Canary)
	if !ok || every <= 0 {
		return 0, fmt.Errorf("%q is neither off nor a duration with a unit", p.Canary)
	}
	return every, nil
}

// apply puts the limits into an agent's options.
func (l Limits) apply(o *agent.Options) {
	o.Limits.Body = int64(l.Body)
	o.Limits.Dial, o.Limits.FirstByte, o.Limits.Token = l.ConnectTimeout, l.FirstByteTimeout, l.ReadTimeout
	o.Admit.Bound, o.Admit.MaxWait = l.Queue, l.QueueWait
	o.Admit.ShareByKey = l.ShareBy == "key"
	o.Admit.LongestWait = max(o.Admit.LongestWait, l.QueueWait)
	o.Limits.Total, o.Limits.ClientStall, o.Limits.Idle = l.TotalTimeout, l.WriteTimeout, l.StreamIdleTimeout
	o.Limits.ResumeWait, o.Limits.KeepAlive, o.Limits.PodGrace = l.ResumeWait, l.StreamKeepAlive, l.PodGrace
	o.Head = gateway.HeadLimits{Size: int(l.Header), Time: l.HeaderTimeout, Idle: l.IdleTimeout, Streams: l.HTTP2Streams, Window: int(l.HTTP2Window)}
	o.LowShare = core.Permille(math.Round(l.LowShare * float64(core.Whole)))
	o.Grace = l.DrainTimeout
	o.Connections = guard.Limits{Connections: l.Connections, PerClient: l.ConnectionsPerClient, Age: l.ConnectionAge, Memory: int64(l.Memory)}
	o.Connections.Unread = int64(l.HTTP2Buffer)
	if l.Memory == 0 {
		o.Connections.Memory = guard.MemoryLimit()
	}
	if o.Connections.Memory > 0 { // at that limit, all keys are refused alike
		o.Admit.Memory = o.Connections.Memory / 2
	}
}

// Named implements strict.Named by resolving a cloud region code to coordinates.
func (Location) Named(code string) (values map[string]string, what, remedy string) {
	at, what, remedy := cloudRegion(code)
	if what != "" {
		return nil, what, remedy
	}
	degrees := func(micro int32) string { return strconv.FormatFloat(float64(micro)/1e6, 'f', -1, 64) }
	return map[string]string{"lat": degrees(at.Lat), "lon": degrees(at.Lon)}, "", ""
}

// cloudRegion returns the location of a cloud region, city or country, or a problem and its remedy.
func cloudRegion(code string) (at core.Location, what, remedy string) {
	at, err := places.Lookup(code)
	if err == nil {
		return at, "", ""
	}
	if what, remedy = splitRemedy(err, ""); !strings.HasPrefix(what, "unknown") {
		return at, what, remedy
	}
	remedy = "write a cloud region like aws/us-east-1, a large city like Munich, or lat and lon"
	if near := places.Suggest(code); near != "" {
		remedy = "did you mean " + near + "? If not, write lat and lon"
	}
	return at, fmt.Sprintf("unknown location %q", code), remedy
}

// microdegrees converts coordinates in degrees to a Location, which holds millionths of a degree.
func microdegrees(lat, lon float64) core.Location {
	return core.Location{Lat: int32(math.Round(lat * 1e6)), Lon: int32(math.Round(lon * 1e6))}
}

// endpoints parses the region's endpoints and checks that cert allows them.
func (a *Agent) endpoints(cert *fleet.Cert) ([]core.Endpoint, error) {
	var out []core.Endpoint
	for i, e := range a.Endpoints {
		at := index("agent.endpoints", i)
		parsed, err := core.ParseEndpoint(e.URL, e.Addresses...)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", at, err)
		}
		if err := cert.Grant.AllowsEndpoint(parsed); err != nil {
			return nil, fmt.Errorf("%s: not allowed by the region's certificate: %w; issue a new certificate with rhumb keygen region %s --endpoint %s", at, err, a.Region, e.URL)
		}
		out = append(out, parsed)
	}
	return out, nil
}

// setSources builds the pod discovery sources.
func (a *Agent) setSources(o *agent.Options) (err error) {
	if o.Sources, err = BackendSources(a.Backends); err != nil {
		return fmt.Errorf("agent.backends: %w", err)
	}
	for i, d := range a.Discovery {
		s, err := d.source()
		if err == nil {
			s, err = d.withStated(s)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", index("agent.discovery", i), err)
		}
		o.Sources = append(o.Sources, s)
	}
	o.SourcesKey = fmt.Sprintf("%q %#v", a.Backends, a.Discovery)
	return nil
}

// source builds a discovery source, which sends no queries until it runs.
func (d Discovery) source() (discovery.Source, error) {
	switch d.Type {
	case "file":
		return discovery.NewFile(discovery.FileOptions{Path: d.File, Decode: podsfile.Rules{Most: maxSlots}.Decode})
	case "dns":
		return d.dns(podsfile.Models(d.Models, d.Slots))
	case "kubernetes":
		return d.kubernetes(podsfile.Models(d.Models, d.Slots))
	}
	var pods []core.Pod
	for i, p := range d.Pods {
		pod := core.Pod{ID: core.PodID(p.Name), Models: podsfile.Models(p.Models, p.Slots)}
		var err error
		p.addresses().Parse(&pod, func(key, what, remedy string) { err = fmt.Errorf("%s.%s: %s; %s", index("pods", i), key, what, remedy) })
		if err != nil {
			return nil, err
		}
		pods = append(pods, pod)
	}
	return discovery.NewStatic(pods)
}

func (d Discovery) dns(models []core.PodModel) (discovery.Source, error) {
	o := discovery.DefaultDNSOptions(d.Name)
	o.SRV, o.HTTPPort = d.usesSRV(), uint16(d.httpPort())
	o.GRPCPort, o.OpenAIPort, o.MetricsPort = uint16(d.GRPCPort), uint16(d.OpenAIPort), uint16(d.MetricsPort)
	o.Family, o.Models = d.family(), models
	return discovery.NewDNS(o)
}

func (d Discovery) kubernetes(models []core.PodModel) (discovery.Source, error) {
	o := kube.DefaultOptions(d.Name)
	o.InferencePool = d.InferencePool
	o.Namespace, o.Family, o.Models = d.Namespace, d.family(), models
	for _, x := range [...]struct {
		into *kube.Port
		name string
		port int
	}{
		{&o.Ports.HTTP, d.PortNames.HTTP, d.HTTPPort}, {&o.Ports.GRPC, d.PortNames.GRPC, d.GRPCPort},
		{&o.Ports.OpenAI, d.PortNames.OpenAI, d.OpenAIPort}, {&o.Ports.Metrics, d.PortNames.Metrics, d.MetricsPort},
	} {
		x.into.Name, x.into.Number = cmp.Or(x.name, x.into.Name), uint16(x.port)
	}
	return kube.New(o)
}

// family converts ipv4 and ipv6 to the ip4 and ip6 that package discovery expects.
func (d Discovery) family() string { return strings.Replace(d.Family, "ipv", "ip", 1) }

// usesSRV reports whether a DNS source queries SRV records.
func (d Discovery) usesSRV() bool { return d.SRV || discovery.DefaultDNSOptions(d.Name).SRV }

// httpPort returns the HTTP port. For DNS sources without SRV records it defaults to Triton's, 8000.
func (d Discovery) httpPort() int {
	if d.HTTPPort == 0 && d.Type == "dns" && !d.usesSRV() {
		return int(discovery.DefaultDNSOptions("").HTTPPort)
	}
	return d.HTTPPort
}

// keys loads the API keys. It returns nil if authentication is off.
func (a Auth) keys() (*keyring.Ring, error) {
	if a.Mode != "keys" {
		return nil, nil //nolint:nilnil // nil means that authentication is off
	}
	if a.hasOnlyIssuers() && a.PepperFile == "" {
		return keyring.New(make([]byte, keyring.HashSize), nil) // there is no key to hash
	}
	return a.LoadKeys()
}

func (a Auth) hasOnlyIssuers() bool { return a.KeysFile == "" && len(a.Issuers) > 0 }

// LoadKeys reads the pepper and the API keys.
func (a Auth) LoadKeys() (*keyring.Ring, error) {
	pepper, err := ReadPepper(a.PepperFile)
	if err != nil {
		return nil, fmt.Errorf("agent.auth.pepper_file: %w", err)
	}
	if a.KeysFile == "" {
		return keyring.New(pepper, nil)
	}
	keys, err := keysfile.Load(a.KeysFile)
	if err != nil {
		return nil, fmt.Errorf("agent.auth.keys_file: %w", err)
	}
	ring, err := keyring.New(pepper, keys)
	if err != nil {
		return nil, fmt.Errorf("agent.auth.keys_file: %s: %w", a.KeysFile, err)
	}
	return ring, nil
}
