package home

import (
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

// What rhumb join --recover leaves behind.
const (
	UnrecoveredName = "unrecovered-changes.jsonl"
	FormerSuffix    = ".former-ca-"
)

// FindMember returns the directory of rhumb join in the first of the directories of [Searched] that has one, or "".
func FindMember() string {
	for _, state := range Searched() {
		if dir := filepath.Join(state, MemberName); scaffold.JoinedAs(dir) != "" {
			return dir
		}
	}
	return ""
}

// ChangesOfMember returns the existing files in which the daemons of a joined machine keep the fleet's changes.
func ChangesOfMember(dir string) (files []string) {
	if cfg := loadDaemon(dir, "agent"); cfg.Agent != nil {
		files = append(files, cfg.ChangesFile(filepath.Dir(dir), cfg.Agent.StateFile, cfg.Agent.Region+"/"+cfg.Agent.Name))
	}
	if cfg := loadDaemon(dir, "director"); cfg.Director != nil {
		files = append(files, cfg.ChangesFile("", cfg.Director.StateFile, ""))
	}
	return slices.DeleteFunc(files, IsAbsent)
}

// SignedStateOfMember returns the existing files of a joined machine that hold what others have signed.
func SignedStateOfMember(dir string) []string {
	files := ChangesOfMember(dir)
	if d := loadDaemon(dir, "director").Director; d != nil && !IsAbsent(d.StateFile) {
		files = append(files, d.StateFile)
	}
	return files
}
