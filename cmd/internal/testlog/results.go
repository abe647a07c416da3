package main

import (
	"encoding/json"
	"os"
)

const modulePrefix = "github.com/rhumb-lb/rhumb/"

// results is the content of a log, by import path.
type results map[string]*packageResult

type packageResult struct {
	Dir     string // absolute
	Passed  bool
	Seconds float64
	Tests   map[string]testResult // without subtests
}

type testResult struct {
	Seconds float64
	Skipped bool // the test or any of its subtests
}

func (all results) save(logPath string) error {
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return os.WriteFile(logPath, data, 0o600)
}

func loadResults(logPath string) (results, error) {
	data, err := os.ReadFile(logPath)
	if err != nil {
		return nil, err
	}
	var all results
	err = json.Unmarshal(data, &all)
	return all, err
}
