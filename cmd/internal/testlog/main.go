// Command testlog records the results of go test, so that CI can list the slowest tests, and need not repeat without the
// race detector what has passed under it.
//
//	testlog record LOG                  reads go test -json, prints packages and failures, and writes LOG
//	testlog slowest LOG...              prints the slowest packages and tests
//	testlog remaining LOG PACKAGE...    prints the import paths with tests that the race run in LOG does not cover
//	testlog exec LOG BINARY ARG...      runs those tests of one package; for go test -exec
//
// Run record from the root of the module.
package main

import (
	"errors"
	"fmt"
	"os"
)

var errUsage = errors.New("usage: testlog record LOG | slowest LOG... | remaining LOG PACKAGE... | exec LOG BINARY [ARG...]")

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "testlog:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errUsage
	}
	switch command := args[0]; {
	case command == "record":
		return record(os.Stdout, os.Stdin, args[1])
	case command == "slowest":
		return printSlowest(os.Stdout, args[1:])
	case command == "remaining":
		return printRemaining(os.Stdout, args[1], args[2:])
	case command == "exec" && len(args) > 2:
		return execRemaining(args[1], args[2:])
	}
	return errUsage
}
