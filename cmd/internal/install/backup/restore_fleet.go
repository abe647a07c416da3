package backup

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// savedKeys is the keys directory within a backup.
var savedKeys = scaffold.Dir(Fleet).Keys()

// KnownDir returns the directory of the backup's fleet, if the stored context names one that still exists.
func (r *Restore) KnownDir() (dir scaffold.Dir, found bool) {
	cert := home.StoredContext().Fleet
	return scaffold.DirOf(cert), home.IsFile(cert) && !r.differs(savedKeys.FleetCert(), cert)
}

// FleetDir restores the files that the directory of rhumb init lacks, and loads them. It returns the latest changes that
// the backup or the directory knows.
func (r *Restore) FleetDir(dir scaffold.Dir) ([]changeset.Change, error) {
	if cert := dir.Keys().FleetCert(); r.differs(savedKeys.FleetCert(), cert) {
		return nil, errDiffers(cert, "choose another directory with --dir")
	}
	changes, err := ReadChanges(r.saved, savedKeys.Changes())
	if err != nil {
		return nil, access.Invalid(err)
	}
	kept, err := Extract(r.saved, Fleet, string(dir), func(string) bool { return false })
	if err == nil {
		err = verify(home.InFleet(dir))
	}
	if err != nil {
		return nil, err
	}
	r.Notes = append(r.Notes, fmt.Sprintf("restored %s, keeping %d files that were there", dir, len(kept)))
	later, err := ReadCopy(dir)
	return Latest(append(changes, later...)), access.Invalid(err)
}

// MemberUsage restores the usage of the machine that made the backup, if this machine has joined under that name or that
// name is about to be invited. Otherwise it warns, because two agents must not continue the same records.
func (r *Restore) MemberUsage(dir scaffold.Dir, machines, invited []string) error {
	if !r.has(r.state) {
		return nil
	}
	to := home.InFleet(dir)
	candidates := []string{to.Machine()}
	if to.Dir == "" {
		state, err := r.stateDir()
		if err != nil {
			return err
		}
		to, candidates = home.MemberIn(state), invited
		if to.Machine() != "" { // of another fleet
			candidates = nil
		}
	}
	machine := r.origin.Machine
	if machine == "" {
		machine = r.lastRegion()
	}
	if !slices.Contains(machines, machine) && len(candidates) > 0 { // no other machine can have these records
		machine = candidates[0]
	}
	again := "rhumb restore FILE " + cmp.Or(machine, "NAME")
	if !slices.Contains(candidates, machine) {
		r.warnf("usage was not restored, because the backup has only that of another machine; to rebuild that one, run %s on it", again)
		return nil
	}
	r.Notes = append(r.Notes, fmt.Sprintf("the backup has the usage of %s, which belongs in %s", machine, filepath.Join(to.Dir, home.MemberName)))
	for _, other := range invited {
		if other != machine {
			r.warnf("the backup lacks the usage records of %s; if you have a copy, put it back before that machine starts", other)
		}
	}
	return to.AsOwner(func() error { return r.restoreState(to, again) })
}

// lastRegion returns the region of the backup's last usage record, which names the machine of a backup without an origin.
func (r *Restore) lastRegion() (region string) {
	in, err := r.saved.Open(path.Join(r.state, home.MemberName, home.UsageName))
	if err != nil {
		return ""
	}
	defer func() { _ = in.Close() }()
	_, _, _ = usage.ReadRecords(in, func(record *usage.Record) { region = record.Region }) // copying the file reports an error
	return region
}

// PrepareDeployment updates the files that a fleet's machines get. A member may start without the changes, so the keys that
// those revoke, replace or suspend leave the keys file, or are suspended there.
func PrepareDeployment(dir scaffold.Dir, changes []changeset.Change, now time.Time) error {
	file, err := keysfile.Open(dir.Keys().APIKeys())
	if err != nil {
		return access.Invalid(err)
	}
	if withdrawn := withdrawnKeys(file, changes); len(withdrawn) > 0 {
		if err := atomicfile.Replace(dir.Keys().APIKeys(), file.Copy(withdrawn)); err != nil {
			return err
		}
	}
	_, err = scaffold.Run(string(dir), scaffold.Change{}, now)
	return access.Invalid(err)
}

// withdrawnKeys returns the keys of a file that changes suspend, and nil for those that they revoke or replace.
func withdrawnKeys(file *keysfile.Version, changes []changeset.Change) map[string]*keyring.Key {
	listed, withdrawn := map[string]keyring.Key{}, map[string]*keyring.Key{}
	for _, k := range file.Keys {
		listed[k.ID] = k
	}
	for _, c := range changes {
		var current keyring.Key
		switch k, isListed := listed[c.Name]; {
		case c.Kind != changeset.Key || !isListed:
		case c.Remove || c.ReadRecord(&current) != nil || !current.FromFile:
			withdrawn[c.Name] = nil
		case current.Disabled:
			k.SetDisabled(true)
			withdrawn[c.Name] = &k
		}
	}
	return withdrawn
}
