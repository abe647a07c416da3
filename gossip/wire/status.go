package wire

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Status limits.
const (
	// MaxEndpoints is the maximum number of endpoints per region: enough for two
	// host names and two IP addresses, each with and without TLS.
	MaxEndpoints = 8
	// MaxAddrs is the maximum number of addresses per endpoint. Even eight IPv4 and eight IPv6
	// addresses together would fill only a third of a 1,232-byte DNS message.
	MaxAddrs = 8
	// MaxSlots is the maximum capacity of a model in a status: one million slots, in thousandths of a
	// slot. That is more than any real region has, and low enough that fleet-wide sums cannot overflow.
	MaxSlots core.MilliSlots = 1_000_000_000
	// MaxRequests caps the in-flight and queued counts per model and agent. It matches MaxSlots.
	MaxRequests = 1_000_000

	maxModelName = 255 // the file name limit, since Triton stores each model in a directory
	maxHost      = 253 // RFC 1035 section 2.3.4, as text without the final dot

	ticketKeySize = 32 // X25519

	maxLat, maxLon = 90_000_000, 180_000_000
	// maxTime is the maximum queue wait, time to first token or service time in a status, in
	// microseconds. It is a day, far longer than any real request takes.
	maxTime = int64(24 * time.Hour / time.Microsecond)
)

// EncodeStatus validates and encodes a STATUS payload. Agent, Epoch and Version are carried by
// the body instead.
func EncodeStatus(s *core.Status) ([]byte, error) {
	m := &Status{
		Region: string(s.Region), Protocol: s.Protocol,
		Lat: s.Location.Lat, Lon: s.Location.Lon,
		Draining: s.Draining, LastingDrain: s.LastingDrain, Stopping: s.Stopping, ConfigHash: s.ConfigHash,
		TicketKey: s.TicketKey, ExtraPaths: s.ExtraPaths, Geographies: s.Geographies, Restricted: s.Restricted,
	}
	if s.Roster != (core.RosterID{}) {
		m.Roster = s.Roster[:]
	}
	for i := range s.Endpoints {
		m.Endpoints = append(m.Endpoints, encodeEndpoint(&s.Endpoints[i]))
		if m.Endpoints[i].GetScheme() == Scheme_SCHEME_UNSPECIFIED {
			return nil, fmt.Errorf("encode status: endpoint %q: scheme %q, want http or https", s.Endpoints[i].Host, s.Endpoints[i].Scheme)
		}
	}
	for i := range s.Models {
		if err := checkEncodable(&s.Models[i]); err != nil {
			return nil, fmt.Errorf("encode status: model %q: %w", s.Models[i].Name, err)
		}
		m.Models = append(m.Models, encodeModel(&s.Models[i]))
		if target := s.Models[i].AliasOf; target != "" {
			m.Models[i].AliasOf = uint32(1 + slices.IndexFunc(s.Models, func(x core.ModelStatus) bool { return x.Name == target }))
		}
	}
	m.Spills = encodeSpills(s.Spills)
	m.Forwarded = encodeForwarded(s.Forwarded)
	m.Access = encodeAccess(s.Access)
	return encode("status", m, MaxPayload, checkStatus)
}

// DecodeStatus decodes a STATUS body. Endpoints with unknown schemes are skipped for forward
// compatibility, but at least one must remain. The result shares no memory with the body.
func DecodeStatus(body *Body) (*core.Status, error) {
	if body.GetKind() != Kind_STATUS {
		return nil, fmt.Errorf("decode status: the body's kind is %v, want STATUS", body.GetKind())
	}
	m, err := decode("status", body.GetPayload(), &Status{}, MaxPayload, checkStatus)
	if err != nil {
		return nil, err
	}
	s := &core.Status{
		Agent: core.AgentID(body.GetOrigin()), Epoch: body.GetEpoch(), Version: body.GetVersion(),
		Region: core.RegionID(m.GetRegion()), Protocol: m.GetProtocol(),
		Location: core.Location{Lat: m.GetLat(), Lon: m.GetLon()},
		Draining: m.GetDraining(), LastingDrain: m.GetLastingDrain(), Stopping: m.GetStopping(), ConfigHash: m.GetConfigHash(),
		TicketKey: m.GetTicketKey(), ExtraPaths: m.GetExtraPaths(), Geographies: m.GetGeographies(), Restricted: m.GetRestricted(),
	}
	copy(s.Roster[:], m.GetRoster())
	for _, e := range m.GetEndpoints() {
		if endpoint, known := decodeEndpoint(e); known {
			s.Endpoints = append(s.Endpoints, endpoint)
		}
	}
	for i, model := range m.GetModels() {
		s.Models = append(s.Models, decodeModel(model))
		if at := int(model.GetAliasOf()); at > 0 && at <= len(m.GetModels()) {
			s.Models[i].AliasOf = core.ModelName(m.GetModels()[at-1].GetName())
		}
	}
	s.Spills = decodeSpills(m.GetSpills())
	s.Forwarded = decodeForwarded(m.GetForwarded())
	s.Access = decodeAccess(m.GetAccess())
	return s, nil
}

func checkStatus(m *Status) error {
	if err := core.RegionID(m.GetRegion()).Validate(); err != nil {
		return err
	}
	switch {
	case m.GetProtocol() == 0:
		return fmt.Errorf("protocol version 0, want 1 or more")
	case m.GetLat() < -maxLat || m.GetLat() > maxLat:
		return fmt.Errorf("latitude of %d millionths of a degree must be within ±90°", m.GetLat())
	case m.GetLon() < -maxLon || m.GetLon() > maxLon:
		return fmt.Errorf("longitude of %d millionths of a degree must be within ±180°", m.GetLon())
	case len(m.GetEndpoints()) > MaxEndpoints:
		return fmt.Errorf("%d endpoints, at most %d allowed", len(m.GetEndpoints()), MaxEndpoints)
	case len(m.GetTicketKey()) != 0 && len(m.GetTicketKey()) != ticketKeySize:
		return fmt.Errorf("ticket key of %d bytes, want %d", len(m.GetTicketKey()), ticketKeySize)
	case len(m.GetRoster()) != 0 && len(m.GetRoster()) != len(core.RosterID{}):
		return fmt.Errorf("roster ID of %d bytes, want %d", len(m.GetRoster()), len(core.RosterID{}))
	case len(m.GetModels()) > core.MaxModels:
		return fmt.Errorf("%d models, at most %d allowed", len(m.GetModels()), core.MaxModels)
	}
	if err := checkEndpoints(m.GetEndpoints()); err != nil {
		return err
	}
	if err := checkSpills(m.GetSpills()); err != nil {
		return err
	}
	if err := checkForwarded(m.GetForwarded()); err != nil {
		return err
	}
	for i, model := range m.GetModels() {
		if err := checkModel(model); err != nil {
			return fmt.Errorf("model %q: %w", model.GetName(), err)
		}
		if i > 0 && m.GetModels()[i-1].GetName() >= model.GetName() {
			return fmt.Errorf("model %q follows %q: models must be sorted by name, each once", model.GetName(), m.GetModels()[i-1].GetName())
		}
	}
	return nil
}

// checkEndpoints requires at least one HTTP or HTTPS endpoint. For DNS answers, each needs addresses or a host name
// that directors can look up. Endpoints with unknown schemes need neither.
func checkEndpoints(all []*Endpoint) error {
	usable := 0
	for _, e := range all {
		if err := checkEndpoint(e); err != nil {
			return err
		}
		if e.GetScheme() > Scheme_HTTPS {
			continue
		}
		usable++
		if len(e.GetAddrs()) == 0 && !isHostName(e.GetHost()) {
			return fmt.Errorf("endpoint %q has no address; list the addresses to use in DNS answers", e.GetHost())
		}
	}
	if usable == 0 {
		return fmt.Errorf("no endpoint among %d uses http or https; a region needs at least one, with addresses", len(all))
	}
	return nil
}

func isHostName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil
}

// checkEncodable rejects negative values, which encodeModel's unsigned conversions would hide.
func checkEncodable(m *core.ModelStatus) error {
	if m.Slots < 0 || m.Wait < 0 || m.TTFT < 0 || m.Residence < 0 {
		return fmt.Errorf("slots %d, wait %d, TTFT %d, service time %d: none may be negative", m.Slots, m.Wait, m.TTFT, m.Residence)
	}
	return nil
}

func checkModel(m *Model) error {
	if err := checkModelName(m.GetName()); err != nil {
		return err
	}
	if m.GetHost() != "" && core.RegionID(m.GetHost()).Validate() != nil {
		return fmt.Errorf("host %q is not a lower-case DNS label", m.GetHost())
	}
	return checkModelFigures(m)
}

func checkModelFigures(m *Model) error {
	switch {
	case m.GetSlots() > uint64(MaxSlots):
		return fmt.Errorf("capacity of %d thousandths of a slot, at most %d allowed", m.GetSlots(), MaxSlots)
	case m.GetSlotsSource() > math.MaxUint8:
		return fmt.Errorf("invalid code %d for the source of the slot count, at most 255 allowed", m.GetSlotsSource())
	case m.GetInFlight() > MaxRequests || m.GetQueued() > MaxRequests:
		return fmt.Errorf("%d requests in flight and %d queued, at most %d of each allowed", m.GetInFlight(), m.GetQueued(), MaxRequests)
	case m.GetKv() > uint32(core.Whole):
		return fmt.Errorf("KV cache utilization of %d thousandths, at most 1000 allowed", m.GetKv())
	case m.GetFailing() > uint32(core.Whole):
		return fmt.Errorf("failing share of %d thousandths, at most 1000 allowed", m.GetFailing())
	case m.GetWait() > uint64(maxTime):
		return fmt.Errorf("queue wait of %d µs, at most a day allowed", m.GetWait())
	case m.GetTtft() > uint64(maxTime):
		return fmt.Errorf("TTFT of %d µs, at most a day allowed", m.GetTtft())
	case m.GetResidence() > uint64(maxTime):
		return fmt.Errorf("service time of %d µs, at most a day allowed", m.GetResidence())
	}
	for _, n := range []uint32{m.GetPodsReady(), m.GetPodsWarming(), m.GetPodsEjected(), m.GetPodsDraining(), m.GetPodsGone()} {
		if n > math.MaxUint16 {
			return fmt.Errorf("%d pods in one state, at most %d allowed", n, math.MaxUint16)
		}
	}
	return nil
}

func checkModelName(name string) error {
	if name == "" || len(name) > maxModelName {
		return fmt.Errorf("model name of %d bytes, want 1 to %d", len(name), maxModelName)
	}
	return checkText("model name", name)
}

func encodeModel(s *core.ModelStatus) *Model {
	var kv *uint32
	if s.HasKV {
		kv = new(uint32(s.KV))
	}
	return &Model{
		Name: string(s.Name), ModelVersion: s.Fingerprint.Version, ConfigHash: s.Fingerprint.ConfigHash,
		PoolId: s.PoolID, Slots: uint64(s.Slots), SlotsSource: uint32(s.SlotsSource),
		InFlight: s.InFlight, Queued: s.Queued, Wait: uint64(s.Wait), Ttft: uint64(s.TTFT), Residence: uint64(s.Residence),
		Arrivals: s.Arrivals, Completions: s.Completions, Failures: s.Failures, Kv: kv,
		SpilledIn: s.SpilledIn, SpilledInFailures: s.SpilledInFailures, LowContextTokens: s.LowContextTokens,
		PodsReady: uint32(s.Pods.Ready), PodsWarming: uint32(s.Pods.Warming), PodsEjected: uint32(s.Pods.Ejected),
		PodsDraining: uint32(s.Pods.Draining), PodsGone: uint32(s.Pods.Gone),
		LowInFlight: s.LowInFlight, LowQueued: s.LowQueued, Reserves: s.Reserves,
		Proven: uint64(s.Proven), Unproven: s.Unproven,
		CacheQueries: s.CacheQueries, CacheHits: s.CacheHits,
		CacheTokens: s.CacheTokens, ContextTokens: s.ContextTokens, HeldBack: s.HeldBack, HoldsBack: s.HoldsBack,
		CacheUnproven: s.CacheUnproven, ProvenCache: s.ProvenCache, NewcomerTokens: s.NewcomerTokens,
		Portable: s.CanForward, Anchor: uint32(s.StickyShare), Conversing: encodeTags(&s.Conversing), Crashed: s.Crashed,
		Host: s.Host, Failing: uint32(s.Failing), Speed: encodeSpeed(&s.Speed), StartSpeed: encodeSpeed(&s.StartSpeed),
	}
}

func encodeTags(tags *core.NetworkTags) (out []uint32) {
	for _, tag := range tags.All() {
		out = append(out, uint32(tag))
	}
	return out
}

func decodeTags(numbers []uint32) (tags core.NetworkTags) {
	for _, n := range numbers {
		tags.Add(core.NetworkTag(n))
	}
	return tags
}

// maxTokens is far above the size of any pool's caches, and keeps arithmetic on that size from overflowing.
const maxTokens = 1 << 44

// decodeModel converts a validated model from its wire form.
func decodeModel(m *Model) core.ModelStatus {
	return core.ModelStatus{
		Name:        core.ModelName(m.GetName()),
		Host:        m.GetHost(),
		Fingerprint: core.Fingerprint{Version: m.GetModelVersion(), ConfigHash: m.GetConfigHash()},
		PoolID:      m.GetPoolId(),
		Slots:       core.MilliSlots(m.GetSlots()), SlotsSource: core.SlotsSource(m.GetSlotsSource()),
		InFlight: m.GetInFlight(), Queued: m.GetQueued(),
		LowInFlight: min(m.GetLowInFlight(), m.GetInFlight()), LowQueued: min(m.GetLowQueued(), m.GetQueued()), Reserves: m.GetReserves(),
		Proven: core.MilliSlots(min(m.GetProven(), m.GetSlots())), Unproven: m.GetUnproven(),
		CacheQueries: m.GetCacheQueries(), CacheHits: min(m.GetCacheHits(), m.GetCacheQueries()),
		CacheTokens: min(m.GetCacheTokens(), maxTokens), ContextTokens: min(m.GetContextTokens(), maxTokens),
		HeldBack: min(m.GetHeldBack(), MaxRequests), HoldsBack: m.GetHoldsBack(),
		CacheUnproven: m.GetCacheUnproven(), ProvenCache: min(m.GetProvenCache(), maxTokens),
		CanForward: m.GetPortable(), Crashed: m.GetCrashed(),
		StickyShare: core.Permille(min(m.GetAnchor(), uint32(core.Whole))), Conversing: decodeTags(m.GetConversing()),
		Wait: core.Micros(m.GetWait()), TTFT: core.Micros(m.GetTtft()), Residence: core.Micros(m.GetResidence()),
		Arrivals: m.GetArrivals(), Completions: m.GetCompletions(), Failures: m.GetFailures(),
		SpilledIn: m.GetSpilledIn(), SpilledInFailures: m.GetSpilledInFailures(),
		LowContextTokens: min(m.GetLowContextTokens(), m.GetContextTokens(), maxTokens),
		NewcomerTokens:   min(m.GetNewcomerTokens(), maxTokens),
		KV:               core.Permille(m.GetKv()), HasKV: m.Kv != nil,
		Failing: core.Permille(m.GetFailing()), Speed: decodeSpeed(m.GetSpeed()), StartSpeed: decodeSpeed(m.GetStartSpeed()),
		Pods: core.PodCounts{
			Ready: uint16(m.GetPodsReady()), Warming: uint16(m.GetPodsWarming()), Ejected: uint16(m.GetPodsEjected()),
			Draining: uint16(m.GetPodsDraining()), Gone: uint16(m.GetPodsGone()),
		},
	}
}

func encodeEndpoint(e *core.Endpoint) *Endpoint {
	m := &Endpoint{Host: e.Host, Port: uint32(e.Port)}
	switch e.Scheme {
	case "http":
		m.Scheme = Scheme_HTTP
	case "https":
		m.Scheme = Scheme_HTTPS
	}
	for _, a := range e.Addrs {
		m.Addrs = append(m.Addrs, a.Unmap().WithZone("").AsSlice())
	}
	return m
}

// decodeEndpoint converts a validated endpoint. known is false if this version does not recognize
// the endpoint's scheme.
func decodeEndpoint(m *Endpoint) (e core.Endpoint, known bool) {
	e = core.Endpoint{Host: m.GetHost(), Port: uint16(m.GetPort())}
	switch m.GetScheme() {
	case Scheme_HTTP:
		e.Scheme = "http"
	case Scheme_HTTPS:
		e.Scheme = "https"
	default:
		return e, false
	}
	for _, b := range m.GetAddrs() {
		a, _ := netip.AddrFromSlice(b)
		e.Addrs = append(e.Addrs, a)
	}
	return e, true
}

func checkEndpoint(m *Endpoint) error {
	host := m.GetHost()
	switch {
	case m.GetScheme() <= Scheme_SCHEME_UNSPECIFIED:
		return fmt.Errorf("endpoint %q: no scheme", host)
	case host == "" || len(host) > maxHost:
		return fmt.Errorf("endpoint host of %d bytes, want 1 to %d", len(host), maxHost)
	case m.GetPort() == 0 || m.GetPort() > math.MaxUint16:
		return fmt.Errorf("endpoint %q: port %d must be between 1 and 65535", host, m.GetPort())
	case len(m.GetAddrs()) > MaxAddrs:
		return fmt.Errorf("endpoint %q: %d addresses, at most %d allowed", host, len(m.GetAddrs()), MaxAddrs)
	}
	// The host appears in URLs and Location headers, so allow only host name and IP address
	// characters.
	for i := range len(host) {
		c := host[i]
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '.' || c == ':' || c == '_') {
			return fmt.Errorf("endpoint host %q is neither a name nor an address", host)
		}
	}
	for _, b := range m.GetAddrs() {
		a, ok := netip.AddrFromSlice(b)
		if !ok {
			return fmt.Errorf("endpoint %q: address of %d bytes, want 4 or 16", host, len(b))
		}
		if a.Is4In6() || a.IsUnspecified() || a.IsMulticast() {
			return fmt.Errorf("endpoint %q: %s is not a unicast host address", host, a)
		}
	}
	return nil
}
