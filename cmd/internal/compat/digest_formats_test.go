package compat

import (
	"reflect"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// TestDigestFormats checks what the members of a fleet must compute alike during a rolling upgrade. They compare the digests
// of their keys and routes, and refuse a record with a field that they do not know.
func TestDigestFormats(t *testing.T) {
	latest.checkFormat(t, "digests", readDigests)
	latest.checkFormat(t, "records", readRecords)
}

// sampleRecords returns a record of each kind of signed change, with every field set.
func sampleRecords() map[string]any {
	key := sample[keyring.Key]()
	key.Imported = true
	return map[string]any{
		"key":        key,
		"grace":      sample[keyring.Grace](),
		"route":      sample[names.Route](),
		"team":       sample[budget.Team](),
		"price":      sample[budget.Price](),
		"correction": sample[budget.Correction](),
	}
}

func encodeRecord(pointer any) []byte {
	var c changeset.Change
	check(c.SetRecord(reflect.ValueOf(pointer).Elem().Interface()))
	return c.Record
}

// loadRecord replaces the value at pointer with a stored record.
func loadRecord(kind string, pointer any) {
	reflect.ValueOf(pointer).Elem().SetZero()
	check((&changeset.Change{Kind: kind, Record: readFile(kind + ".record")}).ReadRecord(pointer))
}

func writeDigestFormats() {
	for kind, record := range sampleRecords() {
		writeFile(kind+".record", encodeRecord(record))
	}
}

func readDigests(_ *testing.T, f *facts) {
	var key keyring.Key
	loadRecord("key", &key)
	f.add("key", key.Digest())
	for field, value := range reflect.ValueOf(key).Fields() { // names the field that has changed the digest
		var single keyring.Key
		reflect.ValueOf(&single).Elem().FieldByIndex(field.Index).Set(value)
		f.add("key."+field.Name, single.Digest())
	}
	keys := must(keyring.New(must(config.ReadPepper("pepper")), must(keysfile.Load("keys.yaml"))))
	f.add("ring.Digest", keys.Digest())
	f.add("ring.Checksum", keys.Checksum())
}

func readRecords(_ *testing.T, f *facts) {
	for kind, record := range sampleRecords() {
		loadRecord(kind, record)
		f.addf("%s = %s", kind, encodeRecord(record))
	}
}
