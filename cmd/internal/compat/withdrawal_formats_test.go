package compat

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/credential"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestWithdrawalFormats checks the credentials of CI jobs, and keys that were suspended, rotated or revoked.
func TestWithdrawalFormats(t *testing.T) {
	bin := rhumbtest.Binary(t)
	for _, r := range releasesSince(v080) {
		r.checkFormat(t, "credentials", readCredentials)
		r.checkFormat(t, "fleet-withdrawals", readFleetWithdrawals)
		r.checkFormat(t, "gateway-withdrawals", func(t *testing.T, f *facts) { readGatewayWithdrawals(t, f, bin) })
	}
}

func writeWithdrawalFormats(t *testing.T, bin string) {
	writeCredentials()
	writeFleetWithdrawals(t)
	writeGatewayWithdrawals(t, bin)
}

var jobRoles = map[string]fleet.Role{"ci": fleet.RoleAccessEditor, "review": fleet.RoleAccessReader}

func writeCredentials() {
	ca := must(fleet.LoadAuthority("fleet.pem", "fleet.key"))
	hints := credential.Hints{Zone: "example.test", Directors: []string{"192.0.2.53:7946"}}
	for name, role := range jobRoles {
		job := must(ca.Issue(fleet.Request{Role: role, Name: name, Lifetime: 6 * month}, written))
		writeFile(name+".credential", []byte(must(credential.Encode(job, readFile("fleet.pem"), hints))))
	}
}

func loadCredential(name string) *credential.Credential {
	return must(credential.Parse(string(readFile(name+".credential")), written))
}

func readCredentials(_ *testing.T, f *facts) {
	for name := range jobRoles {
		c := loadCredential(name)
		f.add(name+".hints", c.Hints)
		f.add(name+".cert", c.Identity.Cert)
		f.add(name+".fleet", c.Roots.IDs())
		removal := changeset.Change{Kind: changeset.Key, Name: "alice", Remove: true}
		removal.Follow(nil, "ns1", written)
		_, err := changeset.Sign(c.Identity, removal)
		f.add(name+".maySign", err == nil)
	}
}

// withdrawals are what a job does to each key, while an operator edits it at another director.
var withdrawals = map[string]struct{ byJob, byOperator func(*keyring.Key) }{
	"suspended": {suspend, raiseRate},
	"rotated":   {rotate, raiseRate},
	"both":      {suspend, rotate},
	"revoked":   {nil, rotate},
}

func suspend(k *keyring.Key)   { k.Disabled = true }
func rotate(k *keyring.Key)    { k.Hash[0]++ }
func raiseRate(k *keyring.Key) { k.Rate++ }

// writeFleetWithdrawals stores the signed batches of withdrawals, and the file of a member that has received them.
func writeFleetWithdrawals(t *testing.T) {
	var byJob, byOperator []changeset.Change
	for id, edits := range withdrawals {
		key := keyring.Key{ID: id, Hash: [keyring.HashSize]byte{1}, Rate: 1}
		created := changeset.Change{Kind: changeset.Key, Name: id}
		created.Follow(nil, "ns1", written.Add(-time.Minute))
		replace := func(edit func(*keyring.Key), member string, now time.Time) changeset.Change {
			c, edited := changeset.Change{Kind: changeset.Key, Name: id, Remove: edit == nil}, key
			if edit != nil {
				edit(&edited)
				check(c.SetRecord(edited))
			}
			c.Replace([]changeset.Change{created}, member, now, keyring.Weight(&key, &edited))
			return c
		}
		byJob = append(byJob, replace(edits.byJob, "ns1", written.Add(-time.Second)))
		byOperator = append(byOperator, replace(edits.byOperator, "ns2", written))
	}
	writeFile("withdrawals.json", must(json.Marshal([]changeset.Batch{
		must(changeset.Sign(loadCredential("ci").Identity, byJob...)),
		must(changeset.Sign(loadIdentity("ops"), byOperator...)),
	})))
	storeBatches(t, "withdrawals.changes", restoreWithdrawals)
}

// restoreWithdrawals verifies the stored batches and adds them to n. A submission would refuse concurrent changes.
func restoreWithdrawals(n *gossip.Node) (err error) {
	var batches []changeset.Batch
	check(json.Unmarshal(readFile("withdrawals.json"), &batches))
	for _, batch := range batches {
		err = errors.Join(err, n.RestoreChanges(&batch, false))
	}
	return err
}

func readFleetWithdrawals(t *testing.T, f *facts) {
	restored, fresh := newChangeHolder("withdrawals.changes", clock), newChangeHolder("", clock)
	t.Cleanup(restored.Kill)
	t.Cleanup(fresh.Kill)
	check(restoreWithdrawals(fresh))
	for source, n := range map[string]*gossip.Node{"file": restored, "batch": fresh} {
		set, _ := n.ChangeSet()
		f.add(source+".digest", set.Digest())
		for id := range withdrawals {
			c := set.InForce(changeset.Key, id)
			if !c.Remove {
				var key keyring.Key
				check(c.ReadRecord(&key))
				f.add(source+"."+id+".settings", key)
			}
			c.Record = nil
			f.add(source+"."+id, c)
		}
	}
}

// writeGatewayWithdrawals stores a state directory with one key in use and three withdrawn tokens.
func writeGatewayWithdrawals(t *testing.T, bin string) {
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	for _, id := range []string{"active", "suspended", "revoked", "replaced"} {
		writeFile(id+".token", []byte(strings.TrimSpace(run(t, bin, "keys", "create", id))))
	}
	run(t, bin, "keys", "disable", "suspended")
	run(t, bin, "keys", "revoke", "revoked")
	run(t, bin, "keys", "rotate", "replaced", "--grace", "0s")
	packTree(dir, "withdrawals.tree")
}

func readGatewayWithdrawals(t *testing.T, f *facts, bin string) {
	dir := unpackTree(t, "withdrawals.tree")
	t.Setenv(home.Variable, dir)
	f.add("keys", listedKeys(dir))
	whileServing(t, bin, "active.token", func(address string) {
		for _, id := range []string{"suspended", "revoked", "replaced"} {
			f.add(id+".status", complete(t, address, string(readFile(id+".token"))))
		}
	})
	run(t, bin, "keys", "enable", "suspended")
	f.add("enabled.withoutKey", serveOnce(t, bin, "suspended.token"))
}
