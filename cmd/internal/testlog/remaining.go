package main

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

var (
	// otherCode matches a file whose package runs other code under the race detector, as the users of sock do.
	otherCode = regexp.MustCompile(`(?m)^//go:build .*\brace\b|/internal/transport/sock"$`)
	// otherAssertions matches a file whose tests may check something else under the race detector.
	otherAssertions = regexp.MustCompile(`\.(Raced|AllocsPerRun|ReadMemStats)\b`)
)

// coveredTests returns the sorted names of the tests that a race run has made unnecessary to repeat.
func coveredTests(raced *packageResult) ([]string, error) {
	if raced == nil || !raced.Passed {
		return nil, nil
	}
	entries, err := os.ReadDir(raced.Dir)
	if err != nil {
		return nil, err
	}
	var repeatedSource []byte
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".go" {
			continue
		}
		source, err := os.ReadFile(filepath.Join(raced.Dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		if otherCode.Match(source) {
			return nil, nil
		}
		if otherAssertions.Match(source) {
			repeatedSource = append(repeatedSource, source...)
		}
	}
	mustRepeat := func(name string) bool {
		return raced.Tests[name].Skipped || bytes.Contains(repeatedSource, []byte("func "+name+"("))
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(raced.Tests)), mustRepeat), nil
}

// printRemaining prints the import paths, without those whose tests are all covered. That saves linking them.
func printRemaining(out io.Writer, raceLog string, importPaths []string) error {
	all, err := loadResults(raceLog)
	if err != nil {
		return err
	}
	for _, importPath := range importPaths {
		covered, err := coveredTests(all[importPath])
		if err != nil {
			return err
		}
		if len(covered) == 0 || len(covered) < len(all[importPath].Tests) {
			fmt.Fprintln(out, importPath)
		}
	}
	return nil
}

// skipFlags returns the flags with which the test binary of the working directory leaves out its covered tests.
func skipFlags(raceLog string) ([]string, error) {
	all, err := loadResults(raceLog)
	if err != nil {
		return nil, err
	}
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for _, raced := range all {
		if raced.Dir != dir {
			continue
		}
		covered, err := coveredTests(raced)
		if len(covered) == 0 {
			return nil, err
		}
		return []string{"-test.skip=^(" + strings.Join(covered, "|") + ")$"}, nil
	}
	return nil, nil
}

// execRemaining replaces this process by a test binary.
func execRemaining(raceLog string, command []string) error {
	flags, err := skipFlags(raceLog)
	if err != nil {
		return err
	}
	return syscall.Exec(command[0], slices.Concat(command, flags), os.Environ())
}
