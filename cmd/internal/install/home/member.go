package home

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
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
		files = append(files, ChangesOfAgent(cfg, filepath.Dir(dir)))
	}
	if cfg := loadDaemon(dir, "director"); cfg.Director != nil {
		files = append(files, cfg.ChangesFile("", cfg.Director.StateFile, ""))
	}
	return slices.DeleteFunc(files, IsAbsent)
}

// ChangesOfAgent returns the file in which an agent with the given state directory keeps the fleet's changes.
func ChangesOfAgent(cfg *config.Config, state string) string {
	return cfg.ChangesFile(state, cfg.Agent.StateFile, cfg.Agent.Region+"/"+cfg.Agent.Name)
}

// FollowMove corrects what depends on the path of a state directory that has been moved: the context, and the name of the
// file with the agent's changes, which include revocations.
func FollowMove(from, to string) error {
	if cfg := loadDaemon(filepath.Join(to, MemberName), "agent"); cfg.Agent != nil {
		current := ChangesOfAgent(cfg, to)
		cfg.Fleet.CAFile = rebase(cfg.Fleet.CAFile, to, from)
		if former := ChangesOfAgent(cfg, to); !IsAbsent(former) {
			if err := os.Rename(former, current); err != nil {
				return err
			}
		}
	}
	c, _ := LoadContextIn(to) // the commands report a damaged one
	if len(c.Admin) == 0 {
		return nil
	}
	for _, path := range c.paths() {
		*path = rebase(*path, from, to)
	}
	return c.SaveIn(to)
}

// SignedStateOfMember returns the existing files of a joined machine that hold what others have signed.
func SignedStateOfMember(dir string) []string {
	files := ChangesOfMember(dir)
	if d := loadDaemon(dir, "director").Director; d != nil && !IsAbsent(d.StateFile) {
		files = append(files, d.StateFile)
	}
	return files
}
