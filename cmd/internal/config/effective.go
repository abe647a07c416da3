package config

import (
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

// Values holds settings by their keys.
type Values map[string]any

// String formats v as YAML.
func (v Values) String() string {
	var b strings.Builder
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	_, _ = e.Encode(v), e.Close() // plain values always encode
	return b.String()
}

// Effective returns the settings that apply, by their keys, after defaults and overrides. It omits empty settings that
// have no default. It hides credentials in URLs. Other secrets are in files, so only their paths appear.
func (c *Config) Effective() Values {
	all := effectiveMapping(reflect.ValueOf(c).Elem())
	if c.loaded.usageOff {
		all["agent"].(map[string]any)["usage"].(map[string]any)["file"] = off
	}
	if c.loaded.stateOff {
		all["director"].(map[string]any)["state_file"] = off
	}
	if c.loaded.standalone {
		delete(all, "gossip")
	}
	if c.Director == nil && c.Zone.Name == "" {
		delete(all, "zone")
	}
	return all
}

func effectiveMapping(v reflect.Value) map[string]any {
	out := map[string]any{}
	for field, value := range v.Fields() {
		if field.IsExported() && (!value.IsZero() || field.Tag.Get("default") != "") {
			out[field.Tag.Get("mapstructure")] = effectiveValue(reflect.Indirect(value))
		}
	}
	return out
}

func effectiveValue(v reflect.Value) any {
	if strict.IsMapping(v.Type()) {
		return effectiveMapping(v)
	}
	if _, ok := v.Interface().(fmt.Stringer); ok {
		return short(v.Interface())
	}
	if v.Kind() == reflect.String {
		return backends.Redact(v.String())
	}
	if v.Kind() != reflect.Slice {
		return v.Interface()
	}
	items := make([]any, v.Len())
	for i := range items {
		items[i] = effectiveValue(reflect.Indirect(v.Index(i)))
	}
	return items
}
