package strict

import (
	"cmp"
	"encoding"
	"fmt"
	"net/netip"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// field is one key of a mapping.
type field struct {
	key   string
	index int // in the struct
	tag   reflect.StructTag
	typ   reflect.Type // of a pointer, the type that it points to
}

var (
	durationType = reflect.TypeFor[time.Duration]()
	textType     = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// fieldsOf lists the keys of a mapping type in the order of its struct.
func fieldsOf(t reflect.Type) []field {
	fields := make([]field, 0, t.NumField())
	for f := range t.Fields() {
		key := cmp.Or(f.Tag.Get("mapstructure"), f.Tag.Get("yaml"))
		if key == "" {
			continue
		}
		typ := f.Type
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		fields = append(fields, field{key, f.Index[0], f.Tag, typ})
	}
	return fields
}

// IsMapping reports whether a value of the type is written as a YAML mapping.
func IsMapping(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && !reflect.PointerTo(t).Implements(textType)
}

// Setting is a value addressable by a dotted path. List items are not settings.
type Setting struct {
	Path    string
	Key     string // the path's last part
	Type    reflect.Type
	Default string // as text; empty for none
}

// SettingsOf lists all settings of a struct type, depth first. A list is one
// setting.
func SettingsOf(t reflect.Type) []Setting { return settingsOf(t, "") }

func settingsOf(t reflect.Type, prefix string) []Setting {
	var all []Setting
	for _, f := range fieldsOf(t) {
		path := Join(prefix, f.key)
		if IsMapping(f.typ) {
			all = append(all, settingsOf(f.typ, path)...)
			continue
		}
		all = append(all, Setting{Path: path, Key: f.key, Type: f.typ, Default: f.tag.Get("default")})
	}
	return all
}

// Join appends key to a dotted path.
func Join(prefix, key string) string {
	if prefix == "" {
		return key
	}
	return prefix + "." + key
}

// Sampler is implemented by types that describe their own syntax for error messages.
type Sampler interface{ Sample() string }

// Sample describes the syntax of type t, for use in remedies.
func Sample(t reflect.Type) string {
	if s, ok := reflect.Zero(t).Interface().(Sampler); ok {
		return s.Sample()
	}
	switch t {
	case durationType:
		return "a duration with a unit, like 20s"
	case reflect.TypeFor[Size]():
		return "a size with a unit, like 100MiB"
	case reflect.TypeFor[netip.Addr]():
		return "an IP address, like 192.0.2.1 or 2001:db8::1"
	case reflect.TypeFor[netip.Prefix]():
		return "a network, like 192.0.2.0/24 or 2001:db8::/48"
	}
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.Int, reflect.Int64, reflect.Uint64:
		return "a whole number, like 8"
	case reflect.Uint32:
		return "a whole number from 0 to 4294967295"
	case reflect.Float64:
		return "a number, like 0.5"
	case reflect.String:
		return "a string"
	case reflect.Slice:
		return "a list"
	default:
		return "a mapping of " + strings.Join(keysOf(t), ", ")
	}
}

func keysOf(t reflect.Type) []string {
	var keys []string
	for _, f := range fieldsOf(t) {
		keys = append(keys, f.key)
	}
	return keys
}

// ParseScalar parses text as type t. Durations and TextUnmarshalers are validated but returned as
// strings, because mapstructure decodes them later.
func ParseScalar(t reflect.Type, text string) (any, error) {
	return setScalar(reflect.New(t).Elem(), text)
}

// setScalar parses text into v, and returns the value as [ParseScalar] does. An error leaves v unchanged.
func setScalar(v reflect.Value, text string) (any, error) {
	t := v.Type()
	value, ok := parseScalar(t, text)
	if !ok {
		return nil, fmt.Errorf("%q is not %s", text, noun(t))
	}
	v.Set(reflect.ValueOf(value).Convert(t))
	switch {
	case t == durationType:
		return fmt.Sprint(value), nil
	case reflect.PointerTo(t).Implements(textType):
		return text, nil
	default:
		return value, nil
	}
}

// parseScalar returns a value that is convertible to t.
func parseScalar(t reflect.Type, text string) (value any, ok bool) {
	switch {
	case t == durationType:
		return userfile.ParseDuration(text)
	case reflect.PointerTo(t).Implements(textType):
		v := reflect.New(t)
		ok := text != "" && v.Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(text)) == nil
		return v.Elem().Interface(), ok
	}
	switch t.Kind() {
	case reflect.String:
		return text, true
	case reflect.Bool:
		return userfile.ParseBool(text)
	case reflect.Int, reflect.Int64:
		n, ok := userfile.ParseInt(text)
		return int(n), ok && int64(int(n)) == n
	case reflect.Uint32, reflect.Uint64:
		if n, err := strconv.ParseUint(text, 10, t.Bits()); err == nil { // may exceed an int64
			return n, true
		}
		n, ok := userfile.ParseInt(text)
		return uint64(n), ok && n >= 0 && !t.OverflowUint(uint64(n))
	case reflect.Float64:
		if percent, found := strings.CutSuffix(text, "%"); found {
			n, ok := userfile.ParseFloat(percent)
			return n / 100, ok
		}
		return userfile.ParseFloat(text)
	default:
		return nil, false
	}
}

// noun returns the result of [Sample] without its example, as in "a whole number".
func noun(t reflect.Type) string {
	s, _, _ := strings.Cut(Sample(t), ",")
	return s
}
