package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/reload"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
)

// This file gives the service the files that its account cannot open, such as certbot's. The settings keep naming the original,
// a timer has root update a mirror of it, and package config reads that instead.
//
// systemd's LoadCredential would deliver a renewal only with a restart, a bind mount keeps a file's mode, and an ACL does not reach
// a file that is created with mode 0600.

// The units that run [Machine.Refresh].
const (
	mirrorUnit  = "rhumb-mirror"
	mirrorTimer = mirrorUnit + ".timer"
)

// maxLinks bounds the links that lead to a file, as the kernel does.
const maxLinks = 40

func (m *Machine) mirrorOf(file string) string { return filepath.Join(m.path(mirrorDir), file) }

// Refresh updates the mirrors whose originals have changed, and returns the paths of those. After an error, a mirror stays as it was.
func (m *Machine) Refresh() (changed []string, err error) {
	r, err := m.readRecord()
	for _, file := range slices.Sorted(maps.Keys(r.Mirrored)) {
		isChanged, failure := m.refresh(file, r.Mirrored[file])
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("the service keeps the previous %s: %w", file, failure))
		} else if isChanged {
			changed = append(changed, file)
		}
	}
	return changed, err
}

// refresh accepts new contents only from the account that had the file at the installation. Otherwise, whoever can replace it
// by a link could make root hand over any secret.
func (m *Machine) refresh(file string, owner int) (isChanged bool, err error) {
	text, uid, err := readOriginal(file)
	if err != nil {
		return false, err
	}
	if before, err := os.ReadFile(m.mirrorOf(file)); err == nil && bytes.Equal(before, text) {
		return false, nil
	}
	if uid != owner || !isReachedOnlyThrough(owner, file, maxLinks) {
		return false, errors.New("another account owns or could have replaced it; check it, and run rhumb service install")
	}
	return true, atomicfile.Replace(m.mirrorOf(file), text)
}

// readOriginal returns the contents and the owner of a regular file.
func readOriginal(file string) (text []byte, uid int, err error) {
	in, err := os.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe must not block
	if err != nil {
		return nil, 0, err
	}
	defer func() { _ = in.Close() }()
	info, err := in.Stat()
	if err != nil {
		return nil, 0, err
	}
	if !info.Mode().IsRegular() {
		return nil, 0, fmt.Errorf("%s is not a regular file", file)
	}
	text, err = io.ReadAll(in)
	return text, ownerOf(info).UID, err
}

// isReachedOnlyThrough reports whether every directory and link on the way to a file belongs to root or to the given account.
func isReachedOnlyThrough(uid int, file string, links int) bool {
	for path := file; path != "/"; path = filepath.Dir(path) {
		info, err := os.Lstat(path)
		if err != nil || !slices.Contains([]int{0, uid}, ownerOf(info).UID) {
			return false
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			continue
		}
		target, targetErr := os.Readlink(path)
		dir, dirErr := filepath.EvalSymlinks(filepath.Dir(path))
		if targetErr != nil || dirErr != nil || links == 0 || !isReachedOnlyThrough(uid, home.Resolve(dir, target), links-1) {
			return false
		}
	}
	return true
}

// mirrorFiles mirrors those files of the unit's daemons that the service cannot open, and removes all other mirrors.
func (j *installation) mirrorFiles() error {
	before := j.record.Mirrored
	j.record.Mirrored = map[string]int{}
	for _, configFile := range j.configFiles(j.from) {
		cfg, err := j.loadFile(configFile)
		if err != nil {
			return err
		}
		for _, file := range j.outOfReach(cfg) {
			if file == filepath.Clean(cfg.PolicyFile) { // a mirror would delay the removal of a key
				return fmt.Errorf("the service cannot open %s (policy_file); move it to %s, let the group rhumb read it, and run this again", file, j.path(configDir))
			}
			if _, isKnown := before[file]; !isKnown {
				if err := j.checkAuthor(configFile, file); err != nil {
					return err
				}
			}
			if err := j.mirror(file); err != nil {
				return err
			}
			if owner, isKnown := before[file]; !isKnown || owner != j.record.Mirrored[file] {
				j.Say(fmt.Sprintf("The service cannot open %s, and gets a mirror that follows it within two minutes.", file))
			}
		}
	}
	for file := range before {
		if _, isNeeded := j.record.Mirrored[file]; !isNeeded {
			j.unneeded = append(j.unneeded, j.mirrorOf(file))
		}
	}
	return nil
}

// outOfReach returns the files that a daemon reads, and that the service could not open. It leaves out the keys, because a mirror
// would delay a revocation.
func (j *installation) outOfReach(cfg *config.Config) (files []string) {
	inputs := reload.Inputs(cfg)
	for _, variable := range j.unitVariables(j.unit) {
		if file, ok := strings.CutPrefix(variable, trustVariable+"="); ok {
			inputs[trustVariable] = file
		}
	}
	for setting, file := range inputs {
		file, isMirror := strings.CutPrefix(filepath.Clean(file), j.path(mirrorDir))
		isOwn := isInside(file, j.from) || isInside(file, j.StateDir) || j.record.Name != "" && isInside(file, j.record.Name)
		isDir := exists(file) && !home.IsFile(file)
		if !isOwn && !home.IsWritten(setting) && !isDir && (isMirror || setting != trustVariable && exists(file) && !j.canRead(file)) {
			files = append(files, file)
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// checkAuthor refuses a mirror for settings that the service could have written.
func (j *installation) checkAuthor(configFile, file string) error {
	if j.from != j.StateDir || j.unit == ServeUnit {
		return nil
	}
	variables := strings.Join(j.unitVariables(j.unit), "\n") + "\n"
	own := settingsfile.Own(configFile)
	text, uid, err := readOriginal(own)
	if strings.Contains(variables, "="+file+"\n") || err == nil && uid != j.account.UID && bytes.Contains(text, []byte(file)) {
		return nil
	}
	return fmt.Errorf("the service cannot open %s, and gets it only if root's settings name it; put that path into %s, "+
		"run chown root:rhumb and chmod 640 on that file, and run this again", file, own)
}

// mirror writes the mirror of a file, which only root and the service can reach.
func (j *installation) mirror(file string) error {
	target := j.mirrorOf(file)
	text, uid, err := readOriginal(file)
	if err != nil {
		return fmt.Errorf("mirror a file for the service: %w", err)
	}
	j.record.Mirrored[file] = uid
	if err := j.makeMirrorDir(filepath.Dir(target)); err != nil {
		return err
	}
	if err := j.write(target, text, 0o640); err != nil {
		return err
	}
	return os.Chown(target, -1, j.account.GID)
}

func (j *installation) makeMirrorDir(dir string) error {
	if exists(dir) {
		return nil
	}
	if dir == j.path(configDir) {
		return j.makeDir(dir)
	}
	if err := errors.Join(j.makeMirrorDir(filepath.Dir(dir)), j.makeDir(dir)); err != nil {
		return err
	}
	return errors.Join(os.Chmod(dir, 0o750), os.Chown(dir, -1, j.account.GID)) //nolint:gosec // a directory
}

// startMirroring enables and starts the timer, if there are mirrors.
func (j *installation) startMirroring(ctx context.Context) error {
	if len(j.record.Mirrored) > 0 && !j.isEnabled(ctx, mirrorTimer) {
		if err := j.toggle(ctx, "enable", "disable", mirrorTimer); err != nil {
			return err
		}
	}
	if len(j.record.Mirrored) > 0 && !j.isActive(ctx, mirrorTimer) {
		return j.toggle(ctx, "start", "stop", mirrorTimer)
	}
	return nil
}

// stopMirroring stops the timer, and removes all mirrors.
func (m *Machine) stopMirroring(ctx context.Context) error {
	if m.isEnabled(ctx, mirrorTimer) || m.isActive(ctx, mirrorTimer) {
		if err := m.systemctl(ctx, "disable", "--now", mirrorTimer); err != nil {
			return err
		}
	}
	return os.RemoveAll(m.path(mirrorDir))
}
