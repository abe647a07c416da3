package compat

import (
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/journal"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/spilltoken"
)

// TestWriteFixtures writes a file in every stored format, as the files of the latest release.
func TestWriteFixtures(t *testing.T) {
	if !*writeFixtures {
		t.Skip("run by the regenerate script")
	}
	bin := rhumbtest.Binary(t)
	drill := readFile(root + "/simulations/testdata/whole.yaml")
	t.Chdir(latest.files())
	writeFile("whole.yaml", drill)
	writeCertificates(t)
	writeKeys(t, bin)
	writeMessages()
	writeState(t)
	writeJournal(t)
	writeReplay(t)
	writeNewerFormats(t)
	writeFleetFormats(t, bin)
	writeBackupFormats(t, bin)
	writeBillingFormats(t, bin)
	writeMemberFormats(t)
	writeCapacityFormats()
	writeCorrectionFormats(t, bin)
	writeAccessFormats(t, bin)
	writeSeriesFormats(t)
	writeUsesFormats()
	writeWithdrawalFormats(t, bin)
	writeDefaultsFormats(t)
	writeDigestFormats()
}

var endpoint = must(core.ParseEndpoint("https://gateway.test:8443", netip.MustParseAddr("192.0.2.1")))

// sample returns a T in which every exported field is nonzero, so that a field
// lost in decoding shows. Numbers and strings differ from field to field.
func sample[T any]() *T {
	v, n := new(T), 0
	fill(reflect.ValueOf(v).Elem(), &n, nil)
	return v
}

// constrainedFields holds sample values for the fields that accept only certain ones, by the name of the field.
var constrainedFields = map[string]any{
	"TicketKey":   slices.Repeat([]byte{7}, 32),
	"ExtraPaths":  []string{"/v1/score"},
	"Geographies": []string{"europe"},
	"UserFrom":    "body",
	"Imported":    false, // the sample keys get tokens from Rhumb
}

func fill(v reflect.Value, n *int, parents []reflect.Type) {
	if slices.Contains(parents, v.Type()) { // a recursive type
		return
	}
	parents = append(parents, v.Type())
	*n++
	for _, x := range []any{
		written.Add(-time.Duration(*n) * time.Second), time.Duration(*n) * time.Second, override.Next(written, 0),
		endpoint, endpoint.Addrs[0], netip.MustParsePrefix("198.51.100.0/24"), director.Lost, core.Class(1),
	} {
		if v.Type() == reflect.TypeOf(x) {
			v.Set(reflect.ValueOf(x))
			return
		}
	}
	switch v.Kind() {
	case reflect.Interface, reflect.Func:
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString(fmt.Sprint("s", *n))
	case reflect.Uint8: // usually an enumeration
		v.SetUint(1)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n, parents)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if valid, ok := constrainedFields[field.Name]; ok {
				value.Set(reflect.ValueOf(valid))
			} else if field.IsExported() {
				fill(value, n, parents)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), n, parents)
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), n, parents)
		}
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key, n, parents)
		fill(value, n, parents)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	default:
		v.Set(reflect.ValueOf(*n).Convert(v.Type()))
	}
}

func writeCertificates(t *testing.T) {
	ca := must(fleet.NewAuthority("compat", written, 12*month))
	check(fleet.Save(ca, "fleet.pem", "fleet.key"))
	grant := fleet.Grant{Endpoints: []core.Endpoint{endpoint}, Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, MaxSlots: 500}
	grant.Geographies = []string{"europe"}
	for _, r := range []fleet.Request{
		{Role: fleet.RoleRegion, Name: "eu", Grant: grant},
		{Role: fleet.RoleDirector, Name: "ns1"},
		{Role: fleet.RoleOperator, Name: "ops"},
		{Role: fleet.RoleOperator, Name: "former"},
	} {
		r.Lifetime = 6 * month
		check(fleet.Save(must(ca.Issue(r, written)), r.Name+".pem", r.Name+".key"))
	}
	writeFile("revoked.pem", must(ca.Revoke(nil, [][]byte{readFile("former.pem")}, written)).MarshalPEM())
	files := configtest.New(t, written)
	files.Server("tls", 1, written.Add(-month), written.Add(6*month))
	writeFile("tls.pem", readFile(files.Path("tls.pem")))
	writeFile("tls.key", readFile(files.Path("tls.key")))
}

func writeKeys(t *testing.T, bin string) {
	run(t, bin, "keygen", "gossip")
	run(t, bin, "keygen", "pepper")
	settings := sample[keyring.Key]()
	settings.Providers = nil // a key that is bound to regions can have none
	token, key, err := keyring.Make(must(config.ReadPepper("pepper")), *settings)
	check(err)
	check(keysfile.Append("keys.yaml", key))
	writeFile("api.token", []byte(token))
	for _, algorithm := range dnssec.Algorithms {
		k := must(dnssec.Generate("example.test", algorithm, true, dnssec.Times{
			Created: written.Add(-4 * month), Publish: written.Add(-3 * month), Activate: written.Add(-2 * month), SyncPublish: written.Add(-month),
			SyncDelete: written.Add(5 * month), Inactive: written.Add(6 * month), Delete: written.Add(7 * month),
		}))
		public, private := k.Texts()
		writeFile(k.Name()+".key", public)
		writeFile(k.Name()+".private", private)
	}
}

func sampleControl() *wire.Control {
	c := sample[wire.Control]()
	c.Regions, c.Models, c.Cells = []string{"eu", "us"}, []string{"a", "b", "c"}, []string{"DE", "IE"}
	c.Common, c.Steady = []uint32{2}, []uint32{1}
	c.Known[0].Region, c.Known[0].Model = 1, 2
	c.Basis.Figures[0].Region, c.Basis.Figures[0].Model = 1, 2
	var counts []*wire.Times
	for _, asked := range []*wire.Asked{c.Asked, c.Basis.Asked} {
		counts = slices.Concat(counts, asked.Cells, asked.Mix, asked.Uses)
	}
	for _, x := range counts {
		x.Model, x.Cell = 2, 1
	}
	return c
}

func writeMessages() {
	eu, ops := loadIdentity("eu"), loadIdentity("ops")
	status := sample[core.Status]()
	status.Agent, status.Region, status.Protocol = "eu/a", "eu", 1
	envelope := must(trust.Seal(eu, &wire.Body{Kind: wire.Kind_STATUS, Origin: "eu/a", Epoch: 3, Version: 4, Payload: must(wire.EncodeStatus(status))}))
	held := &wire.Held{Envelope: envelope, AgeMs: 250}
	state := &wire.State{
		Certs: [][]byte{eu.Cert.DER, ops.Cert.DER}, Held: []*wire.Held{held}, Whole: true,
		Revoked: [][]byte{must(loadRoots().ParseRevoked(readFile("revoked.pem"))).DER},
	}
	for _, o := range []override.Override{
		{Do: override.Drain, Region: "us", Over: time.Minute},
		{Do: override.Weight, Region: "eu", Weight: 500},
		{Do: override.Pin, Region: "eu", Model: "llama"},
		{Do: override.Pin, Region: "eu", Clients: netip.MustParsePrefix("198.51.100.0/24")},
		{Do: override.Freeze, Lifts: true, Seen: override.Next(written.Add(-time.Hour), 0)},
	} {
		o.Owner, o.Reason, o.At, o.Expires = "ops", "maintenance", override.Next(written, 0), written.Add(time.Hour)
		state.Held = append(state.Held, &wire.Held{Envelope: must(trust.SignOverride(ops, o))})
	}
	meta := &wire.Meta{Protocol: 1, Role: wire.Role_AGENT, Region: "eu", KeyId: eu.Cert.KeyID[:]}
	meta.Sig = eu.Sign(fleet.MemberDomain, must(wire.MemberBytes("eu/a", "192.0.2.1:7946", meta)))
	coord, keys, view := sample[wire.Coord](), sample[wire.Keys](), sample[wire.View]()
	coord.At, keys.Box, view.States = []int32{1, -2, 3, -4, 5, -6, 7, -8}, make([]byte, 32), []uint32{1}
	for name, data := range map[string][]byte{
		"cert-request":  must(wire.EncodeCertRequest(&wire.CertRequest{KeyId: eu.Cert.KeyID[:], From: "ns1"})),
		"cert-response": must(wire.EncodeCertResponse(&wire.CertResponse{Cert: eu.Cert.DER})),
		"control":       must(wire.EncodeControl(sampleControl())),
		"coord":         must(wire.EncodeCoord(coord)),
		"digest":        must(wire.EncodeDigest(sample[wire.Digest]())),
		"held":          must(wire.EncodeHeld(held)),
		"keyring":       must(wire.EncodeKeyring(sample[wire.Keyring]())),
		"keys":          must(wire.EncodeKeys(keys)),
		"meta":          must(wire.EncodeMeta(meta)),
		"pods":          must(wire.EncodePods("eu", *sample[[]core.PodLoad](), wire.Hints{})),
		"spill":         must(wire.EncodeSpillRow(sample[core.SpillRow]())),
		"state":         must(wire.EncodeState(state)),
		"view":          must(wire.EncodeView(view)),
		"want":          must(wire.EncodeWant(sample[wire.Want]())),
	} {
		writeFile(name+".pb", data)
	}
	writeFile("spillover.token", []byte(spilltoken.Issue(eu, "us", *sample[core.Query](), written)))
}

func writeState(t *testing.T) {
	records := must(wire.DecodeState(readFile("state.pb")))
	memory := gossip.Memory{Certs: records.Certs, Revoked: records.Revoked, Complete: true}
	for _, h := range records.Held {
		memory.Records = append(memory.Records, gossip.Remembered{Envelope: h.Envelope, Heard: written})
	}
	s := sample[statefile.State]()
	s.Owner, s.Gossip = stateOwner(), restoreNode(t, memory).Memory()
	check(statefile.Save("director.state", *s))
}

func writeJournal(t *testing.T) {
	plan, decision := sample[journal.Plan](), sample[journal.Decision]()
	plan.In.Snapshot = core.NewSnapshot(*sample[[]core.Report]())
	decision.ID, decision.Table = "decision", plan.Table
	j := openJournal(t)
	j.Planned(*plan)
	j.Told(*decision)
	must(j.At(written)) // Reading flushes pending entries.
}

// openJournal opens the journal fixture. It is closed when the test ends.
func openJournal(t *testing.T) *journal.Journal {
	j := journal.New("director.journal", 64<<20, slog.New(slog.DiscardHandler), func() { t.Error("journal write failed") })
	t.Cleanup(func() { check(j.Run(t.Context())) }) // The context is canceled by then.
	return j
}
