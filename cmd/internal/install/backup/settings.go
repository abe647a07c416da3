package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/internal/files/overlay"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

// This file saves and restores the settings of the machine that makes a backup, without the files that they name.

// settingsDir is their directory in a backup. Releases up to 0.9.0 wrote none.
const settingsDir = "settings"

// serviceConfig is the configuration of the service rhumb-serve. Only tests change it.
var serviceConfig = "/etc/rhumb/serve.yaml"

// memberSettings are the operator's files in a member's directory.
var memberSettings = []string{home.AgentOwnName, home.DirectorOwnName, scaffold.PodsFile}

// filesOf returns the paths of the files with a gateway's settings, by their names in a backup.
func filesOf(l *home.Launch, state string) Files {
	switch l.Config {
	case "":
		return nil
	case serviceConfig:
		return Files{"serve.yaml": l.Config, "serve.own.yaml": settingsfile.Own(l.Config), "serve.env": filepath.Join(filepath.Dir(l.Config), "serve.env")}
	default:
		config := l.Moved(l.Config, state)
		return Files{"serve.yaml": config, "serve.own.yaml": settingsfile.Own(config)}
	}
}

// addSettings adds the machine's settings, and returns warnings about those that it cannot.
func (f Files) addSettings(from *home.Installation) (warnings []string) {
	add := func(name, file string, isRequired bool) {
		if _, err := os.ReadFile(file); err == nil {
			f[path.Join(settingsDir, name)] = file
		} else if isRequired || !errors.Is(err, fs.ErrNotExist) {
			warnings = append(warnings, fmt.Sprintf("some settings are not included: %v", err))
		}
	}
	if from.Machine() != "" {
		for _, name := range memberSettings {
			add(name, filepath.Join(from.Dir, home.MemberName, name), false)
		}
		return warnings
	}
	if from.Dir == "" || from.Command != home.Serve {
		return nil
	}
	switch l, err := home.ReadLaunch(os.DirFS(from.Dir)); {
	case err != nil:
		return []string{fmt.Sprintf("no settings are included, because %s does not load: %v", filepath.Join(from.Dir, home.LaunchName), err)}
	case l != nil:
		add(home.LaunchName, filepath.Join(from.Dir, home.LaunchName), true)
		for name, file := range filesOf(l, from.Dir) {
			add(name, file, name == "serve.yaml")
		}
	case home.LacksLaunch(from.Dir):
		return []string{"no settings are included, because rhumb serve has not recorded them; restart it, and make another backup"}
	}
	return warnings
}

func (r *Restore) readSetting(name string) ([]byte, error) {
	return fs.ReadFile(r.saved, path.Join(settingsDir, name))
}

// placeSettings is like [home.PlaceSettings], and reports what it has done.
func (r *Restore) placeSettings(file string, text []byte) (placed string, err error) {
	isNew := home.IsAbsent(file)
	switch placed, err = home.PlaceSettings(file, text); {
	case err != nil:
	case placed != file:
		r.warnf("%s differs from the backup's, which is now %s; merge or replace it before you rely on those settings", file, placed)
	case isNew:
		r.Notes = append(r.Notes, "restored the settings in "+file)
	}
	return placed, err
}

// MemberSettings restores the settings of the machine that made the backup, if this machine has joined under that name or that
// name is about to be invited.
func (r *Restore) MemberSettings(dir scaffold.Dir, invited []string) error {
	machine, to := r.origin.Machine, home.InFleet(dir)
	if !r.has(settingsDir) {
		return nil
	}
	isHere := to.Machine() == machine
	if to.Dir == "" {
		state, err := r.stateDir()
		if err != nil {
			return err
		}
		to = home.MemberIn(state)
		isHere = to.Machine() == "" && slices.Contains(invited, machine)
	}
	if !isHere {
		r.warnf("the settings of %s were not restored, because this is another machine; to rebuild that one, run rhumb restore FILE %[1]s on it", machine)
		return nil
	}
	return to.AsOwner(func() error {
		member := filepath.Join(to.Dir, home.MemberName)
		if err := os.MkdirAll(member, 0o700); err != nil {
			return err
		}
		for _, name := range memberSettings {
			text, err := r.readSetting(name)
			if err == nil {
				_, err = r.placeSettings(filepath.Join(member, name), text)
			}
			if err != nil && r.has(path.Join(settingsDir, name)) {
				return fmt.Errorf("restore %s: %w", name, err)
			}
		}
		return nil
	})
}

// GatewaySettings returns the configuration files of rhumb serve to their paths. If those are not all of its settings, it also
// writes a file that has them all. The caller must have its own rights, because a service's files belong to root.
func (r *Restore) GatewaySettings(to *home.Installation) error {
	saved, _ := fs.Sub(r.saved, settingsDir) // the name is valid
	l, err := home.ReadLaunch(saved)
	if err != nil {
		return fmt.Errorf("the backup's settings are damaged: %w", err)
	}
	if l == nil || l.Config != "" && !r.has(path.Join(settingsDir, "serve.yaml")) {
		r.Notes = append(r.Notes, "the backup has no settings, so start the gateway with the flags and files that it had")
		return nil
	}
	isService, isBack := l.Config == serviceConfig, false
	if isService {
		isBack = r.returnFiles(l, to.Dir)
	}
	return to.AsOwner(func() error {
		if !isService && r.state == State { // root must not write where a service has said
			isBack = r.returnFiles(l, to.Dir)
		}
		return r.restoreLaunch(l, to, isBack)
	})
}

// returnFiles writes the files of a launch where they were, and reports whether all are there now.
func (r *Restore) returnFiles(l *home.Launch, state string) (isBack bool) {
	isBack = l.Config != ""
	files := filesOf(l, state)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		file := files[name]
		if !r.has(path.Join(settingsDir, name)) {
			continue
		}
		var placed string
		text, err := r.readSetting(name)
		if err == nil {
			placed, err = r.placeSettings(file, text)
		}
		if err == nil && l.Config == serviceConfig {
			err = shareWithOwnerOf(state, placed)
		}
		if err != nil {
			r.warnf("the settings cannot return to %s: %v", file, err)
		}
		isBack = isBack && err == nil && placed == file
	}
	return isBack
}

// shareWithOwnerOf lets the group of a service's state directory read a file.
func shareWithOwnerOf(state, file string) error {
	info, err := os.Stat(state)
	if err != nil {
		return err
	}
	return errors.Join(os.Chown(file, -1, int(info.Sys().(*syscall.Stat_t).Gid)), os.Chmod(file, 0o640)) //nolint:gosec // like rhumb service install
}

// restoreLaunch says how to start the gateway with the saved settings, unless it last ran with them. isBack is set if their
// files are in place.
func (r *Restore) restoreLaunch(l *home.Launch, to *home.Installation, isBack bool) error {
	record := filepath.Join(to.Dir, home.LaunchName)
	hasRun := !home.IsAbsent(record)
	if isUnchanged := hasRun && !r.differs(path.Join(settingsDir, home.LaunchName), record); isUnchanged && (isBack || l.Config == "") {
		return nil
	}
	config := l.Moved(l.Config, to.Dir)
	isService := l.Config == serviceConfig && to.Dir == home.ServiceDir
	if !isBack || !l.HasOnlyFiles() && !isService {
		var err error
		if config, err = r.writeAllSettings(l, to.Dir); err != nil {
			return fmt.Errorf("restore the settings: %w", err)
		}
	}
	command := "rhumb serve --config " + shell.Word(config)
	for _, host := range l.Hosts {
		command += " --allow-host " + shell.Word(host)
	}
	if l.IsOpen || l.IsClosed {
		command += fmt.Sprint(" --require-keys=", l.IsClosed)
	}
	if isService && !isBack {
		return nil // the warnings name what to merge
	} else if isService {
		command = "rhumb service install"
	}
	r.Notes = append(r.Notes, "to start the gateway with the saved settings, run: "+command)
	next := home.Launch{StateDir: to.Dir, Config: config, Hosts: l.Hosts, IsOpen: l.IsOpen, IsClosed: l.IsClosed}
	if hasRun {
		return nil
	}
	return next.Save(nil) // for a backup or a join before the first start
}

// writeAllSettings writes one configuration with the saved files, variables and flags, and returns its path.
func (r *Restore) writeAllSettings(l *home.Launch, state string) (string, error) {
	settings, err := l.MergeIn(state, func(file string) ([]byte, error) {
		if file == l.Config {
			return r.readSetting("serve.yaml")
		}
		return r.readSetting("serve.own.yaml")
	})
	if err != nil {
		return "", err
	}
	text, err := overlay.Format(settings)
	if err != nil {
		return "", err
	}
	return r.placeSettings(filepath.Join(state, home.RestoredName), []byte(text))
}
