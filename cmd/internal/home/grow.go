package home

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
)

// This file carries the state of a gateway outside any fleet into a new fleet.

// FindGrown returns the files of the gateway on this machine that has keys or routes, whether or not it is running.
func FindGrown() (g Gateway, found bool) {
	all := append(running(), idle()...)
	if i := slices.IndexFunc(all, func(g Gateway) bool { return IsFile(g.Keys) || IsFile(g.Routes) }); i >= 0 {
		return all[i], true
	}
	return g, false
}

// UsageFiles returns the usage records and totals in a directory.
func UsageFiles(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // a directory that is missing has none
	for _, e := range entries {
		if IsUsageFile(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}

func IsUsageFile(name string) bool {
	return strings.HasPrefix(name, "usage") && strings.Contains(name, ".jsonl")
}

// DirectorLimits is the file in which a joined machine's director keeps the fleet's daily counts.
const DirectorLimits = "director.state.limits"

// hasGrown reports whether the machine of rhumb serve has joined a fleet that has its keys.
func hasGrown(g Gateway) bool {
	grown, _ := config.ReadPepper(g.Pepper)
	member, _ := config.ReadPepper(filepath.Join(g.Dir, MemberName, PepperName))
	return grown != nil && bytes.Equal(grown, member)
}

// TakeOverUsage moves the usage and daily counts of rhumb serve to the member in dir, before the first start of one that
// has the same keys.
func TakeOverUsage(warnings io.Writer, dir string) error {
	g := ServeIn(filepath.Dir(dir))
	files := UsageFiles(g.Dir)
	if len(files) == 0 || !hasGrown(g) {
		return nil
	}
	release, err := g.Claim()
	if err == nil {
		defer release()
	}
	if err != nil || len(UsageFiles(dir)) > 0 {
		fmt.Fprintf(warnings, "warning: the fleet lacks the usage of rhumb serve, which was not stopped before this member first ran; "+
			"read it with rhumb usage %s, and then move it away\n", g.Usage)
		return nil
	}
	for _, file := range files {
		err = errors.Join(err, os.Rename(file, filepath.Join(dir, filepath.Base(file))))
	}
	if limits, to := filepath.Join(g.Dir, LimitsName), filepath.Join(dir, DirectorLimits); IsFile(limits) && IsAbsent(to) {
		err = errors.Join(err, os.Rename(limits, to))
	}
	if err != nil {
		return fmt.Errorf("take over the usage of rhumb serve: %w", err)
	}
	return nil
}
