package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/scaffold"
	"github.com/rhumb-lb/rhumb/internal/atomicfile"
)

func newBackup() *cobra.Command {
	var f changeFlags
	cmd := &cobra.Command{
		Use: "backup FILE", Short: "Save everything needed to rebuild a fleet or a gateway", Args: cobra.ExactArgs(1),
		Long: `Write the keys, revocations and routes, and this machine's usage, to FILE. For a
fleet, run this where rhumb init wrote its directory, which is included. FILE holds
private keys, so keep it as safe as that directory.

` + targetHelp,
		Example: "  rhumb backup rhumb-backup.zip",
		RunE: func(cmd *cobra.Command, args []string) error {
			t := findTarget(cmd, home.Selection{Purpose: home.ForState})
			if t.Kind == home.Fleet {
				return f.inFleet(backUpFleet)(cmd, args)
			}
			t.warnOfOthers(cmd)
			return backUpGateway(cmd, t, args[0])
		},
	}
	f.daemon = addAdminFlags(cmd)
	f.addIdentityFlags(cmd)
	return cmd
}

// savedBackup is the output of rhumb backup.
type savedBackup struct {
	File     string   `json:"file"`
	Contents []string `json:"contents"`
}

// String summarizes the backup.
func (b savedBackup) String() string {
	return fmt.Sprintf("saved %d files in %s, which holds secrets", len(b.Contents), b.File)
}

// saveBackup replaces file by a backup. as calls its argument with the rights to read the files.
func saveBackup(cmd *cobra.Command, file string, files backup.Files, as func(func() error) error) error {
	err := atomicfile.SaveFunc(file, 0o600, func(w io.Writer) error { return as(func() error { return files.Write(w) }) })
	if err != nil {
		return err
	}
	return show(cmd, savedBackup{file, slices.Sorted(maps.Keys(files))})
}

// stateName returns the directory of a backup that holds the files of a state directory.
func stateName(dir string) string {
	if dir == home.ServiceDir {
		return backup.Service
	}
	return backup.State
}

func addUsage(files backup.Files, name, dir string) {
	for _, path := range home.UsageFiles(dir) {
		files[name+"/"+filepath.Base(path)] = path
	}
}

func backUpGateway(cmd *cobra.Command, t target, file string) error {
	files := backup.Files{}
	for name, path := range map[string]string{home.KeysName: t.Keys, home.PepperName: t.Pepper, home.RoutesName: t.Routes, home.LimitsName: t.Limits} {
		if !home.IsAbsent(path) {
			files[stateName(t.Dir)+"/"+name] = path
		}
	}
	if t.Usage != "" {
		addUsage(files, stateName(t.Dir), filepath.Dir(t.Usage))
	}
	if t.Usage != "" && filepath.Base(t.Usage) != home.UsageName {
		cmd.PrintErrf("warning: %s is not included; copy it yourself\n", t.Usage)
	}
	if len(files) == 0 {
		return badInput{fmt.Errorf("%s has no keys, routes or usage; run this as the gateway's user, or where rhumb init ran", t.Dir)}
	}
	return saveBackup(cmd, file, files, func(write func() error) error { return t.work(cmd, write) })
}

func backUpFleet(c *changer, args []string) error {
	dir := filepath.Dir(filepath.Dir(absolute(c.as)))
	if _, err := scaffold.Load(dir); c.as == "" || err != nil {
		return badInput{errors.New("a backup needs the directory of rhumb init; run this on that machine, or pass --as DIRECTORY/keys/operator")}
	}
	if err := c.refreshCopy(filepath.Join(dir, scaffold.KeysDir)); err != nil {
		return fmt.Errorf("fetch the fleet's keys and routes: %w", err)
	}
	files := backup.Files{}
	if err := files.AddTree(backup.Fleet, dir); err != nil {
		return err
	}
	maps.DeleteFunc(files, func(_, path string) bool { return path == absolute(args[0]) })
	if home.IsAbsent(filepath.Join(dir, scaffold.KeysDir, "fleet.key")) {
		c.cmd.PrintErrln("warning: keys/fleet.key is kept elsewhere, and a restore needs it too")
	}
	if !addLocalMember(files, dir) {
		c.cmd.PrintErrln("warning: no usage is included, because this user cannot read a member's files on this machine")
	}
	return saveBackup(c.cmd, args[0], files, func(write func() error) error { return write() })
}

// addLocalMember adds the usage and gossip key of this machine, and reports whether it has joined the fleet in dir.
func addLocalMember(files backup.Files, dir string) bool {
	for _, state := range home.Searched() {
		member := filepath.Join(state, home.MemberName)
		if !home.SameContent(filepath.Join(member, "fleet.pem"), filepath.Join(dir, scaffold.KeysDir, "fleet.pem")) {
			continue
		}
		files[backup.Fleet+"/"+scaffold.KeysDir+"/gossip.key"] = filepath.Join(member, "gossip.key") // a rotation changes only this one
		addUsage(files, stateName(state)+"/"+home.MemberName, member)
		if limits := filepath.Join(member, home.DirectorLimits); home.IsFile(limits) {
			files[stateName(state)+"/"+home.MemberName+"/"+home.DirectorLimits] = limits
		}
		return true
	}
	return false
}

// refreshCopy adds what other operators have changed to the copy of the changes in a keys directory.
func (c *changer) refreshCopy(keys string) error {
	saved, err := backup.ReadChanges(os.DirFS(keys), backup.ChangesName)
	if err != nil {
		return err
	}
	all, _, err := c.All(c.cmd.Context())
	if err != nil {
		return err
	}
	for _, current := range all {
		saved = append(saved, current[0])
	}
	text, err := backup.EncodeChanges(backup.Latest(saved))
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(keys, backup.ChangesName), text)
}
