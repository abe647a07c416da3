package main

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// exampleCall matches the arguments of rhumb in an example, up to the shell's next operator.
var exampleCall = regexp.MustCompile(`(?m)(?:^ +|\$\(|\| |sudo )rhumb\b([^\n|&>#)]*)`)

// exampleWord matches one word of a shell command.
var exampleWord = regexp.MustCompile(`("[^"]*"|'[^']*'|[^\s"'])+`)

func TestEveryCommandHasAValidExample(t *testing.T) {
	var check func(cmd *cobra.Command)
	check = func(cmd *cobra.Command) {
		shown := false
		for _, call := range exampleCall.FindAllStringSubmatch(strings.ReplaceAll(cmd.Example, "\\\n", " "), -1) {
			found, rest, err := newRoot().Find(exampleWord.FindAllString(call[1], -1))
			if err == nil {
				err = found.ParseFlags(rest)
			}
			if err == nil {
				err = found.ValidateArgs(found.Flags().Args())
			}
			if err == nil {
				err = found.ValidateRequiredFlags()
			}
			if err != nil {
				t.Errorf("%s: example %q: %v", cmd.CommandPath(), call[0], err)
			}
			shown = shown || err == nil && strings.HasPrefix(found.CommandPath()+" ", cmd.CommandPath()+" ")
		}
		if !shown {
			t.Errorf("%s has no example of itself; set its Example", cmd.CommandPath())
		}
		for _, sub := range cmd.Commands() {
			check(sub)
		}
	}
	check(newRoot())
}

func TestEveryCommandIsInAHelpGroup(t *testing.T) {
	for _, cmd := range newRoot().Commands() {
		if cmd.GroupID == "" {
			t.Errorf("add %s to helpGroups", cmd.Name())
		}
	}
}

func TestVersionFlag(t *testing.T) {
	_, want, _ := rhumb(t, "version")
	if code, got, _ := rhumb(t, "--version"); code != exitOK || got != want {
		t.Errorf("exit %d, %q, want %q", code, got, want)
	}
}

func TestListsAndAmounts(t *testing.T) {
	file := filepath.Join(t.TempDir(), home.KeysName)
	createKey(t, "a", "--keys", file, "--model", "llama, mistral", "--model", "phi", "--tokens-per-day", "1.5M", "--burst", "0100", "--rate", "1")
	_, out, _ := rhumb(t, "keys", "list", "--keys", file, "-o", "json")
	var keys []keylist.Key
	if err := json.Unmarshal([]byte(out), &keys); err != nil || len(keys) != 1 {
		t.Fatalf("%s: %v", out, err)
	}
	if k := keys[0]; !slices.Equal(k.Models, append(k.Models[:0:0], "llama", "mistral", "phi")) || k.Limits["tokens_per_day"] != 1.5e6 || k.Limits["burst"] != 100 {
		t.Errorf("got %s", out)
	}
	for flag, want := range map[string]string{"--model=": "empty item", "--region=a,,b": "empty item", "--tokens-per-day=5m": "like 500, 20k or 1.5M"} {
		if code, _, errs := rhumb(t, "keygen", "key", "b", "--keys", file, flag); code != exitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: exit %d, %s", flag, code, errs)
		}
	}
}
