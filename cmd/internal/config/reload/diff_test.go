package reload

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// live lists the reloadable settings. All others need a restart.
var live = []string{
	"log.level", "admin.metrics_listen", "admin.token_file", "admin.read_token_file", "admin.tls.cert_file", "admin.tls.key_file", "trusted_proxies", "proxy_protocol",
	"policy_file",
	"gossip.key_file", "fleet.issuer_ca_file", "fleet.cert_file", "fleet.key_file", "fleet.revoked_file",
	"zone.serial", "zone.ns", "zone.names", "zone.policies", "zone.ttl", "zone.static", "zone.file", "zone.dnssec.key_dir", "zone.dnssec.withdraw",
	"director.dns.why", "director.dns.cookie_file", "director.dns.update_keys_file", "director.dns.proxies", "director.dns.rate.answers", "director.dns.rate.denials", "director.dns.rate.slip",
	"director.hold", "director.moves", "director.rollout", "director.redirect.location", "director.redirect.scheme", "director.redirect.port", "director.redirect.addresses",
	"director.redirect.tls.cert_file", "director.redirect.tls.key_file", "director.geo.file", "director.geo.files", "director.geo.overrides", "director.geo.correct",
	"agent.tls.cert_file", "agent.tls.key_file", "agent.draining", "agent.linger", "agent.balance", "agent.limits.queue", "agent.limits.queue_wait",
	"agent.limits.body", "agent.limits.first_byte_timeout", "agent.limits.total_timeout", "agent.limits.read_timeout", "agent.limits.write_timeout", "agent.limits.stream_idle_timeout", "agent.limits.resume_wait", "agent.limits.pod_grace", "agent.limits.stream_keep_alive", "agent.limits.drain_timeout",
	"agent.limits.low_share", "agent.limits.connections", "agent.limits.connections_per_client", "agent.limits.connection_age", "agent.limits.memory", "agent.limits.http2_buffer",
	"agent.auth.mode", "agent.auth.keys_file", "agent.auth.pepper_file",
	"agent.auth.issuers", "agent.auth.issuer_cache", "agent.auth.share_responses", "agent.auth.share_caches", "agent.auth.share_sequences",
	"agent.routes", "agent.providers", "cors_origins", "gossip.seeds", "gossip.links",
	"director.redirect.tickets", "agent.endpoints", "agent.cache_overflow", "agent.spillover", "agent.models", "agent.only_models", "agent.expected_models", "agent.backends", "agent.discovery", "agent.extra_paths",
	"agent.allow_controls", "agent.upstream.header", "agent.upstream.tls.server_name",
	"agent.upstream.credential_file", "agent.upstream.tls.ca_file", "agent.upstream.tls.cert_file", "agent.upstream.tls.key_file",
}

// bothDaemons returns a configuration of both daemons.
func bothDaemons() *config.Config {
	return &config.Config{Agent: &config.Agent{}, Director: &config.Director{}}
}

// TestDiff changes one setting at a time and checks how it is classified.
func TestDiff(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range strict.SettingsOf(reflect.TypeFor[config.Config]()) {
		seen[s.Path] = true
		old, updated := bothDaemons(), bothDaemons()
		change(t, fieldAt(t, reflect.ValueOf(updated).Elem(), s.Path))
		applied, restart := Diff(old, updated)
		found := slices.Concat(applied, restart)
		if len(found) != 1 || found[0] != s.Path || (len(applied) == 1) != slices.Contains(live, s.Path) {
			t.Errorf("%s changed: live %v, restart %v", s.Path, applied, restart)
		}
	}
	for _, path := range live {
		if !seen[path] {
			t.Errorf("%s is not a setting", path)
		}
	}
	if applied, restart := Diff(bothDaemons(), bothDaemons()); applied != nil || restart != nil {
		t.Errorf("nothing changed: live %v, restart %v", applied, restart)
	}
	if applied, restart := Diff(bothDaemons(), &config.Config{Agent: &config.Agent{}}); applied != nil || !slices.Equal(restart, []string{"director"}) {
		t.Errorf("a section removed: live %v, restart %v", applied, restart)
	}
}

// fieldAt is the field of a setting.
func fieldAt(t *testing.T, v reflect.Value, path string) reflect.Value {
	t.Helper()
	var found reflect.Value
	var walk func(v reflect.Value, prefix string)
	walk = func(v reflect.Value, prefix string) {
		for i := range v.NumField() {
			f, at := v.Field(i), strict.Join(prefix, v.Type().Field(i).Tag.Get("mapstructure"))
			if f.Kind() == reflect.Pointer {
				f = f.Elem()
			}
			switch {
			case !v.Type().Field(i).IsExported():
			case at == path:
				found = f
			case strict.IsMapping(f.Type()):
				walk(f, at)
			}
		}
	}
	walk(v, "")
	if !found.IsValid() {
		t.Fatalf("no field for %s", path)
	}
	return found
}

// change sets a field to a nonzero value.
func change(t *testing.T, v reflect.Value) {
	t.Helper()
	switch v.Interface().(type) {
	case time.Duration:
		v.SetInt(int64(time.Second))
		return
	case netip.Addr:
		v.Set(reflect.ValueOf(netip.MustParseAddr("192.0.2.1")))
		return
	case netip.Prefix:
		v.Set(reflect.ValueOf(netip.MustParsePrefix("192.0.2.0/24")))
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString("other")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(7)
	case reflect.Uint32:
		v.SetUint(7)
	case reflect.Float64:
		v.SetFloat(7)
	case reflect.Slice:
		// Append an item whose first field is nonzero.
		item := reflect.New(v.Type().Elem()).Elem()
		if strict.IsMapping(item.Type()) {
			change(t, item.Field(0))
		} else {
			change(t, item)
		}
		v.Set(reflect.Append(v, item))
	default:
		t.Fatalf("the schema has a %v", v.Type())
	}
}

// files must list every input file with its reloadability, and no output file.
func TestFiles(t *testing.T) {
	c := bothDaemons()
	for _, s := range strict.SettingsOf(reflect.TypeFor[config.Config]()) {
		if f := fieldAt(t, reflect.ValueOf(c).Elem(), s.Path); f.Kind() == reflect.String {
			f.SetString(s.Path)
		}
	}
	var changing, fixed []string
	for _, f := range files(c) {
		if f.path != f.setting {
			t.Errorf("%s is at %s", f.setting, f.path)
		}
		if f.live {
			changing = append(changing, f.setting)
		} else {
			fixed = append(fixed, f.setting)
		}
	}
	if want := []string{"fleet.ca_file", "fleet.gateway_ca_file", "director.redirect.acme.eab_key_file", "agent.acme.eab_key_file"}; !slices.Equal(fixed, want) {
		t.Errorf("fixed files %v, want %v", fixed, want)
	}
	if want := []string{
		"admin.token_file", "admin.read_token_file", "admin.tls.cert_file", "admin.tls.key_file", "gossip.key_file", "fleet.issuer_ca_file", "fleet.cert_file", "fleet.key_file", "fleet.revoked_file",
		"zone.file", "zone.dnssec.key_dir", "policy_file", "director.dns.cookie_file", "director.dns.update_keys_file", "director.redirect.tls.cert_file", "director.redirect.tls.key_file", "director.geo.file",
		"agent.tls.cert_file", "agent.tls.key_file", "agent.auth.keys_file", "agent.auth.pepper_file",
		"agent.upstream.credential_file", "agent.upstream.tls.ca_file", "agent.upstream.tls.cert_file", "agent.upstream.tls.key_file",
	}; !slices.Equal(changing, want) {
		t.Errorf("changing files %v, want %v", changing, want)
	}
}
