package strict

import (
	"fmt"
	"reflect"
	"time"

	"github.com/go-viper/mapstructure/v2"
)

// Read decodes YAML and stores the result in the struct pointer into. The returned document holds
// any problems.
func Read(name string, data []byte, into any) *Document {
	d := New(name, reflect.TypeOf(into).Elem())
	tree := map[string]any{}
	_ = d.Decode(data, tree) // never fails
	c := &mapstructure.DecoderConfig{Result: into, ErrorUnused: true}
	Exactly(c)
	decoder, err := mapstructure.NewDecoder(c)
	if err == nil {
		err = decoder.Decode(tree)
	}
	if err != nil {
		// The document passed the schema check, so this error means that the check and mapstructure
		// disagree. Fail instead of guessing which is right.
		d.Fail(1, "", err.Error(), "fix the file")
	}
	return d
}

// Exactly disables mapstructure's implicit conversions. Durations and TextUnmarshalers decode only
// from strings.
func Exactly(c *mapstructure.DecoderConfig) {
	c.WeaklyTypedInput = false
	c.DecodeHook = mapstructure.ComposeDecodeHookFunc(
		mapstructure.DecodeHookFuncType(durationFromText),
		mapstructure.TextUnmarshallerHookFunc(),
	)
}

func durationFromText(from, to reflect.Type, value any) (any, error) {
	if to != durationType {
		return value, nil
	}
	text, ok := value.(string)
	if !ok {
		return nil, fmt.Errorf("%v (%v) is not a duration with a unit", value, from)
	}
	return time.ParseDuration(text)
}

// Names converts a list of strings to another string type.
func Names[To, From ~string](names []From) (out []To) {
	for _, name := range names {
		out = append(out, To(name))
	}
	return out
}
