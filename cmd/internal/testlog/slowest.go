package main

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
)

const (
	listedPackages = 10
	listedTests    = 20
)

type timing struct {
	name    string
	seconds float64
}

// printSlowest lists the packages and tests that took longest, each with the name of its log.
func printSlowest(out io.Writer, logPaths []string) error {
	var packages, tests []timing
	for _, logPath := range logPaths {
		all, err := loadResults(logPath)
		if err != nil {
			return err
		}
		for importPath, result := range all {
			label := filepath.Base(logPath) + "  " + strings.TrimPrefix(importPath, modulePrefix)
			packages = append(packages, timing{label, result.Seconds})
			for name, test := range result.Tests {
				tests = append(tests, timing{label + "  " + name, test.Seconds})
			}
		}
	}
	printLongest(out, "packages", packages, listedPackages)
	printLongest(out, "tests", tests, listedTests)
	return nil
}

func printLongest(out io.Writer, title string, timings []timing, limit int) {
	slices.SortFunc(timings, func(a, b timing) int { return cmp.Compare(b.seconds, a.seconds) })
	timings = timings[:min(limit, len(timings))]
	fmt.Fprintf(out, "== the %d slowest %s\n", len(timings), title)
	for _, t := range timings {
		fmt.Fprintf(out, "%6.1f s  %s\n", t.seconds, t.name)
	}
}
