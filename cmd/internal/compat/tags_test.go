package compat

import (
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/journal"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// Without a tag, renaming a Go field would change a stored format.
func TestStoredFieldsHaveNameTags(t *testing.T) {
	seen := map[reflect.Type]bool{}
	var check func(reflect.Type)
	check = func(stored reflect.Type) {
		methods := reflect.PointerTo(stored)
		if seen[stored] || methods.Implements(reflect.TypeFor[json.Marshaler]()) || methods.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
			return
		}
		seen[stored] = true
		switch stored.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			check(stored.Elem())
		case reflect.Struct:
			for field := range stored.Fields() {
				name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
				if name == "-" || !field.IsExported() && !field.Anonymous {
					continue
				}
				if name == "" && !field.Anonymous {
					t.Errorf("the stored field %s.%s has no name in a json tag", stored, field.Name)
				}
				check(field.Type)
			}
		}
	}
	for _, record := range []any{
		keyring.Key{}, keyring.Grace{}, names.Route{}, budget.Team{}, budget.Price{}, budget.Correction{},
		statefile.State{}, director.Inputs{}, journal.Decision{},
	} {
		check(reflect.TypeOf(record))
	}
}
