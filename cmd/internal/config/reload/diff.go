package reload

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// Diff returns the paths of the changed settings, split into reloadable ones and ones that need a
// restart. A list counts as one setting.
func Diff(old, updated *config.Config) (live, restart []string) {
	diff(reflect.ValueOf(old).Elem(), reflect.ValueOf(updated).Elem(), "", false, func(path string, isLive bool) {
		if isLive {
			live = append(live, path)
		} else {
			restart = append(restart, path)
		}
	})
	return live, restart
}

// diff compares two structs field by field. Nested fields inherit the tag reload:"live".
func diff(old, updated reflect.Value, prefix string, live bool, found func(path string, live bool)) {
	for i := range old.NumField() {
		f := old.Type().Field(i)
		if !f.IsExported() {
			continue
		}
		path, isLive := strict.Join(prefix, f.Tag.Get("mapstructure")), live || f.Tag.Get("reload") == "live"
		a, b := old.Field(i), updated.Field(i)
		if f.Type.Kind() == reflect.Pointer {
			if a.IsNil() != b.IsNil() {
				found(path, false)
				continue
			}
			if a.IsNil() {
				continue
			}
			a, b = a.Elem(), b.Elem()
		}
		switch {
		case strict.IsMapping(a.Type()):
			diff(a, b, path, isLive, found)
		case !reflect.DeepEqual(a.Interface(), b.Interface()):
			found(path, isLive)
		}
	}
}

func needRestart(paths []string) error {
	slices.Sort(paths)
	return fmt.Errorf("%w to change %s; nothing was changed", diagnostics.ErrRestart, strings.Join(paths, ", "))
}
