package main

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// This file has the steps of a lifecycle that save and restore backups.

// modelBackup is what a backup must hold.
type modelBackup struct {
	file    string
	version int
	members []*testMachine
}

func (l *lifecycle) canBackUp() bool { return l.canChange() && len(l.keys()) > 0 }

func (l *lifecycle) backUp() {
	l.serial++
	b := modelBackup{fmt.Sprintf("backup-%d.zip", l.serial), l.latest(), l.members}
	l.mustRun(l.first(), "backup "+b.file)
	l.backups = append(l.backups, b)
}

func (l *lifecycle) hasBackup() bool { return len(l.backups) > 0 }

// restoreOverRunning restores a backup although no machine is lost, which must change nothing.
func (l *lifecycle) restoreOverRunning() {
	b := pickOne(l, l.backups)
	losesDirectory := l.isFleet() && len(b.members) == len(l.members)
	if losesDirectory {
		l.remove(home.DefaultFleetDir)
	}
	l.believe(l.runChange("restore " + b.file))
	if losesDirectory {
		l.backUp() // brings the directory's copy of the changes up to date
	}
}

// restoreFromNothing loses everything but a backup.
func (l *lifecycle) restoreFromNothing() {
	i := l.random.IntN(len(l.backups))
	b := l.backups[i]
	l.loseDisks(l.members...)
	l.heal()
	if l.isFleet() {
		l.remove(home.DefaultFleetDir)
		l.admit("restore "+b.file, b.members...)
	} else {
		l.mustRun(l.first(), "restore "+b.file)
	}
	l.members, l.versions, l.backups = b.members, l.versions[:b.version+1], l.backups[:i+1]
	seedMachines(b.version, l.members...)
	l.startMembers()
}

// restoreWithDirectory loses every machine. The directory of rhumb init has the changes since the backup.
func (l *lifecycle) restoreWithDirectory() {
	l.loseDisks(l.members...)
	l.admit("restore "+pickOne(l, l.backups).file, l.members...)
	seedMachines(l.latest(), l.members...)
	l.startMembers()
}

// backupsOfAllMembers returns the backups that describe the fleet's present machines.
func (l *lifecycle) backupsOfAllMembers() []modelBackup {
	return slices.DeleteFunc(slices.Clone(l.backups), func(b modelBackup) bool { return len(b.members) < len(l.members) })
}

func (l *lifecycle) canRestoreBesideSurvivor() bool {
	return len(l.members) > 1 && l.isolated == nil && len(l.backupsOfAllMembers()) > 0
}

// restoreBesideSurvivor loses the directory of rhumb init and all machines but the last, whose later changes must prevail.
func (l *lifecycle) restoreBesideSurvivor() {
	lost := l.members[:len(l.members)-1]
	l.loseDisks(lost...)
	l.remove(home.DefaultFleetDir)
	l.admit("restore "+pickOne(l, l.backupsOfAllMembers()).file+" "+regionsOf(lost), lost...)
	l.startMembers()
	l.backUp() // brings the directory's copy of the changes up to date
}

func (l *lifecycle) canRestoreAwayFromSurvivor() bool {
	return l.canRestoreBesideSurvivor() && l.members[len(l.members)-1].director != ""
}

// restoreAwayFromSurvivor is like restoreBesideSurvivor, but the survivor is cut off and the operator restores all
// machines. The others know only the backup until the partition ends, and then the survivor's changes must prevail.
func (l *lifecycle) restoreAwayFromSurvivor() {
	b, lost := pickOne(l, l.backupsOfAllMembers()), l.members[:len(l.members)-1]
	l.isolate(l.members[len(lost)])
	l.loseDisks(lost...)
	l.remove(home.DefaultFleetDir)
	l.admit("restore "+b.file, l.members...)
	seedMachines(b.version, lost...)
	l.startMembers()
	l.heal()
	l.settle()
	l.backUp() // brings the directory's copy of the changes up to date
}
