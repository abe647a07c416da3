package usagefile

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// FuzzAppendRecord compares the encoder with encoding/json. It sets the fields by reflection, so it fails
// if the encoder lacks a new one.
func FuzzAppendRecord(f *testing.F) {
	f.Add("", int32(0), uint32(0))
	f.Add("eu-west/a_b:1.2", int32(1_000_010), uint32(1<<32-1))
	f.Add("a", int32(-1200), uint32(0x55555555))
	for _, text := range []string{"<", ">", "&", "\"", "\\", "\n", "é\u2028", "\xff"} {
		f.Add(text, int32(10_000), uint32(0xaaaaaaaa))
	}
	f.Fuzz(func(t *testing.T, text string, n int32, set uint32) {
		r := usage.Record{Time: time.Unix(int64(n), int64(set)).UTC()}
		for i, field := range reflect.VisibleFields(reflect.TypeOf(r)) {
			if !field.IsExported() || set>>(i%32)&1 == 0 {
				continue
			}
			switch v := reflect.ValueOf(&r).Elem().FieldByIndex(field.Index); {
			case v.Kind() == reflect.String:
				v.SetString(text + field.Name)
			case v.Kind() == reflect.Bool:
				v.SetBool(true)
			case v.CanInt():
				v.SetInt((int64(n) + int64(i)) * 500)
			}
		}
		r.CachedEstimated = set&2 != 0
		r.Pricing = usage.Basis{Sought: text, Found: set&1 != 0, Correction: int64(n), KeyBudget: set&2 != 0, TeamBudget: set&4 != 0, UserBudget: set&8 != 0, Counted: set&3 == 1}
		r.Cost = max(r.Cost, -r.Cost)
		want, err := json.Marshal(r)
		if got := appendRecord(nil, &r); err != nil || string(got) != string(want)+"\n" {
			t.Fatalf("got\n%swant\n%s (%v)", got, want, err)
		}
	})
}
