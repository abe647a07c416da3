package backup

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// FindGateway returns the installation to which the backup of a gateway outside any fleet is restored:
//
//  1. the gateway that has run in the state directory;
//  2. on a rebuilt machine that has the same directories, the gateway as the backup describes it;
//  3. the default files of rhumb serve.
func (r *Restore) FindGateway() (*home.Installation, error) {
	dir, err := r.stateDir()
	if err != nil {
		return nil, err
	}
	former := r.formerGateway()
	if _, hasRun := home.Recorded(former.Command, dir); hasRun {
		return home.InDir(former.Command, dir), nil
	}
	serve := home.InDir(home.Serve, dir)
	isRebuilt := former.Dir == dir && serve.Kind == home.Stopped && home.IsAbsent(serve.Pepper)
	if isRebuilt && former.AsOwner(func() error { return checkWritable(former) }) == nil {
		return former, nil
	}
	return serve, nil
}

// formerGateway returns the gateway of which the backup was made. If release 0.4.0 made it, that has no paths.
func (r *Restore) formerGateway() *home.Installation {
	former := &home.Installation{Kind: home.Stopped, Gateway: r.origin.Gateway}
	former.Command, former.Admin = home.Serve, ""
	if r.origin.Command == home.Agent {
		former.Command = home.Agent
	}
	return former
}

// checkWritable returns an error if a missing file outside the state directory cannot be created.
func checkWritable(i *home.Installation) error {
	for _, f := range i.Files() {
		if !f.Role.IsSaved() || !home.IsAbsent(f.Path) || f.Path == filepath.Join(i.Dir, f.Name) || filepath.Dir(f.Path) == i.Dir {
			continue
		}
		probe, err := os.CreateTemp(filepath.Dir(f.Path), ".probe")
		if err == nil {
			err = errors.Join(probe.Close(), os.Remove(probe.Name()))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Gateway restores the files that a gateway lacks, and then loads them as the gateway would.
func (r *Restore) Gateway(to *home.Installation) error {
	if r.differs(path.Join(r.state, home.PepperName), to.Pepper) {
		return errDiffers(to.Pepper, "move it and its keys away, or set $"+home.Variable)
	}
	if cert := to.Store().Identity().FleetCert(); r.differs(path.Join(r.state, changefile.IdentityName, filepath.Base(cert)), cert) {
		return errDiffers(cert, "move its directory and "+to.Store().Path()+" away, or set $"+home.Variable)
	}
	if err := r.restoreState(to, "this again"); err != nil {
		return err
	}
	if err := verify(to); err != nil {
		return err
	}
	needsKeys := home.IsFile(to.Pepper) && !to.HasKeys() || r.origin.Gateway.Keys != home.ServeIn(r.origin.Gateway.Dir).Keys
	switch {
	case to.Keys == "", !home.IsAbsent(to.Keys):
	case needsKeys && r.origin.Gateway.Keys != "":
		return fmt.Errorf("the backup lacks %s, which the gateway needs; restore an earlier backup too, or create new keys", to.Keys)
	case !to.HasKeys():
		r.warnf("the backup has no API keys for this gateway")
	}
	r.warnOfMoves(to)
	return register(to)
}

// warnOfMoves names the files that the gateway's flags or configuration will look for elsewhere.
func (r *Restore) warnOfMoves(to *home.Installation) {
	former := r.formerGateway()
	for _, was := range former.Files() {
		wasDefault := was.Path == filepath.Join(former.Dir, was.Name)
		if !was.Role.IsSaved() || wasDefault || !r.has(path.Join(r.state, was.Name)) {
			continue
		}
		for _, f := range to.Files() {
			if f.Name == was.Name && f.Path != was.Path {
				r.warnf("%s is now %s; move it back, or run rhumb %s without the setting that names it", was.Path, f.Path, to.Command)
			}
		}
	}
}

// register makes commands find a gateway that has not yet run here. It also links the state directory to keys that are
// kept elsewhere, so that rhumb serve is not open to everyone if it is started without its former flags.
func register(to *home.Installation) error {
	if _, hasRun := home.Recorded(to.Command, to.Dir); hasRun || to.Gateway == home.ServeIn(to.Dir) {
		return nil
	}
	release, err := to.Claim()
	if err != nil {
		return err
	}
	defer release()
	for _, f := range to.Files() {
		if link := filepath.Join(to.Dir, f.Name); f.Role == home.APIKeys && home.IsFile(f.Path) && home.IsAbsent(link) {
			err = errors.Join(err, os.Symlink(f.Path, link))
		}
	}
	return errors.Join(err, to.Announce())
}
