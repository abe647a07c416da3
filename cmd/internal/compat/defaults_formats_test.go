package compat

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestDefaultsFormats checks generated admin tokens, what directors announce, and totals with estimated cached tokens.
// Packages keysfile and service check pending withdrawals and the files of a service.
func TestDefaultsFormats(t *testing.T) {
	for _, r := range releasesSince(v090) {
		r.checkFormat(t, "admin-tokens", readAdminTokens)
		r.checkFormat(t, "announcements", readAnnouncements)
		r.checkFormat(t, "estimated-totals", readEstimatedTotals)
	}
}

func writeDefaultsFormats(t *testing.T) {
	writeAdminTokens(t)
	writeAnnouncements()
	writeEstimatedTotals(t)
}

var adminAddresses = []string{"127.0.0.1:8089", "[::1]:8088"}

func ownToken(name string) string {
	token, _, err := home.OwnToken(name)
	check(err)
	return token
}

func writeAdminTokens(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	ownToken(home.TokenName)
	for _, address := range adminAddresses {
		ownToken(home.TokenNameAt(address))
	}
	packTree(dir, "admin-tokens.tree")
}

func readAdminTokens(t *testing.T, f *facts) {
	t.Setenv(home.Variable, unpackTree(t, "admin-tokens.tree"))
	f.add("serve", ownToken(home.TokenName))
	for _, address := range adminAddresses {
		f.add(address+".file", filepath.Base(home.FindToken(address)))
		f.add(address+".token", ownToken(home.TokenNameAt(address)))
	}
}

// writeAnnouncements stores the payloads of the records with a director's address and with the restrictions of its names.
func writeAnnouncements() {
	address := gossip.Address{Gossip: netip.MustParseAddrPort("192.0.2.53:7946"), NameServer: endpoint.Addrs, Serial: 7, Rest: 1 << 60}
	writeFile("address.json", must(json.Marshal(address)))
	writeFile("bound-hosts.json", wire.EncodeBoundHosts(wire.BoundHosts{
		Hosts: map[string]core.Residency{"any.example.test": "", "eu.example.test": core.Residency("europe").And(core.FromOnly("eu,us"))},
	}))
}

func readAnnouncements(_ *testing.T, f *facts) {
	var address gossip.Address
	check(json.Unmarshal(readFile("address.json"), &address))
	f.add("address", address)
	for host, residency := range must(wire.DecodeBoundHosts(readFile("bound-hosts.json"))).Hosts {
		f.addf("%s = geographies %q, only %q", host, residency.Geographies(), residency.Only())
	}
}

// writeEstimatedTotals stores the usage of one key whose cached tokens were reported, and of one whose were estimated.
func writeEstimatedTotals(t *testing.T) {
	dir := t.TempDir()
	store := recoverAgentTotals(dir, clock)
	store.Begin("eu/a")
	for key, isEstimated := range map[string]bool{"reported": false, "estimated": true} {
		record := usage.Record{
			Time: written, Key: key, Team: "research", Model: "llama", Region: "eu", Pod: "p", Outcome: usage.Served, Cost: 12345,
			Tokens:  usage.Tokens{Input: 100, Cached: 20, Output: 7, CachedEstimated: isEstimated},
			Pricing: usage.Basis{Sought: "llama", Found: true, Counted: true},
		}
		store.Add(&record)
		writeFile(key+".jsonl", append(must(json.Marshal(record)), '\n'))
	}
	check(store.Finish())
	storeTotals(store, dir, "estimated-totals")
}

func readEstimatedTotals(t *testing.T, f *facts) {
	query := usage.Query{Since: "2024-01-01", Until: "2024-01-01", By: []string{"key"}}
	for name, store := range loadTotals(t, "estimated-totals") {
		store.Scan(query, nil, func(row *usage.Row, lot *usage.Lot) { f.add(name+".lots."+row.Key, lot) })
		f.add(name+".rows", must(store.Report(query)).Rows)
		check(store.Close())
	}
	for _, key := range []string{"reported", "estimated"} {
		_, _, err := usage.ReadRecords(bytes.NewReader(readFile(key+".jsonl")), func(r *usage.Record) { f.add("record."+key, r.Tokens) })
		check(err)
	}
}
