package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/routesfile"
)

// This file carries the state of a gateway outside any fleet into a new fleet.

// findGrown returns the files of the gateway on this machine that has keys or routes, whether or not it is running.
func findGrown() (g home.Gateway, found bool) {
	all := append(home.Running(), home.Idle()...)
	if i := slices.IndexFunc(all, func(g home.Gateway) bool { return isFile(g.Keys) || isFile(g.Routes) }); i >= 0 {
		return all[i], true
	}
	return g, false
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// readGrown adds a gateway's keys and routes to the files of a fleet's keys directory.
func readGrown(g home.Gateway, files map[string][]byte) (err error) {
	if isFile(g.Keys) {
		if _, err := (config.Auth{KeysFile: g.Keys, PepperFile: g.Pepper}).LoadKeys(); err != nil {
			return err
		}
		for name, path := range map[string]string{home.KeysName: g.Keys, home.PepperName: g.Pepper} {
			if files[name], err = os.ReadFile(path); err != nil {
				return err
			}
		}
	}
	routes, err := routesfile.Load(g.Routes)
	if err != nil || len(routes) == 0 {
		return err
	}
	for i := range routes {
		routes[i].Follow(nil, home.Serve, time.Now())
	}
	files[backup.ChangesName], err = backup.EncodeChanges(routes)
	return err
}

// usageFiles returns the usage records and totals in a directory.
func usageFiles(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // a directory that is missing has none
	for _, e := range entries {
		if isUsageFile(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

func isUsageFile(name string) bool {
	return strings.HasPrefix(name, "usage") && strings.Contains(name, ".jsonl")
}

// directorLimits is the file in which a joined machine's director keeps the fleet's daily counts.
const directorLimits = "director.state.limits"

// hasGrown reports whether the machine of rhumb serve has joined a fleet that has its keys.
func hasGrown(g home.Gateway) bool {
	grown, _ := config.ReadPepper(g.Pepper)
	member, _ := config.ReadPepper(filepath.Join(g.Dir, memberName, home.PepperName))
	return grown != nil && bytes.Equal(grown, member)
}

// takeOverUsage moves the usage and daily counts of rhumb serve to the member in dir, before the first start of one that
// has the same keys.
func takeOverUsage(cmd *cobra.Command, dir string) error {
	g := home.ServeIn(filepath.Dir(dir))
	files := usageFiles(g.Dir)
	if len(files) == 0 || !hasGrown(g) {
		return nil
	}
	release, err := g.Claim()
	if err == nil {
		defer release()
	}
	if err != nil || len(usageFiles(dir)) > 0 {
		cmd.PrintErrf("warning: the fleet lacks the usage of rhumb serve, which was not stopped before this member first ran; "+
			"read it with rhumb usage %s, and then move it away\n", shellWord(g.Usage))
		return nil
	}
	for _, file := range files {
		err = errors.Join(err, os.Rename(file, filepath.Join(dir, filepath.Base(file))))
	}
	if limits, to := filepath.Join(g.Dir, home.LimitsName), filepath.Join(dir, directorLimits); isFile(limits) && isAbsent(to) {
		err = errors.Join(err, os.Rename(limits, to))
	}
	if err != nil {
		return fmt.Errorf("take over the usage of rhumb serve: %w", err)
	}
	return nil
}
