package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// Uninstall stops the service, and returns its state directory to where [Machine.Install] found it. The settings, the
// binary and the account stay. After a failure, it can be run again.
func (m *Machine) Uninstall(ctx context.Context) (*Result, error) {
	lock, err := m.lock()
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }()
	r, err := m.readRecord()
	if err != nil {
		return nil, err
	}
	result := &Result{Unit: ServeUnit, StateDir: m.StateDir}
	if hasJoined(m.StateDir) {
		result.Unit = MemberUnit
	}
	units := slices.DeleteFunc([]string{MemberUnit, ServeUnit}, func(unit string) bool { return !m.isEnabled(ctx, unit) && !m.isActive(ctx, unit) })
	if len(units) == 0 && !exists(m.path(recordFile)) {
		return nil, errors.New("no service is installed")
	}
	if link, _ := os.Readlink(r.Origin); link != m.StateDir && !isEmpty(r.Origin) && !isEmpty(m.StateDir) {
		return nil, fmt.Errorf("the service's files belong in %s, which now holds others; move those away", r.Origin)
	}
	for _, unit := range []string{MemberUnit, ServeUnit} {
		if !slices.Contains(units, unit) && !exists(m.unitFile(unit)) {
			continue
		}
		m.Say("Stopping the service " + unit + ", which first finishes its requests.")
		if err := m.systemctl(ctx, "disable", "--now", unit); err != nil {
			return nil, err
		}
	}
	if err := m.stopMirroring(ctx); err != nil {
		return nil, err
	}
	if r.Origin != "" {
		if err := m.moveBack(r); err != nil {
			return nil, fmt.Errorf("the service is stopped, but its files have not returned: %w; run this again, or rhumb service install", err)
		}
		result.StateDir = r.Origin
	}
	var files []string
	for _, unit := range r.Units {
		files = append(files, m.unitFile(unit))
	}
	if link, _ := os.Readlink(m.path(unitBinary)); link == m.path(localBinary) {
		files = append(files, m.path(unitBinary))
	}
	if err := home.RemoveFiles(append(files, m.path(recordFile))); err != nil {
		return nil, err
	}
	return result, m.systemctl(ctx, "daemon-reload")
}
