package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

// completionTimeout is how long a shell waits for names.
var completionTimeout = time.Second

// addCompletion makes a shell complete the regions, models and keys in a command that uses the admin API.
func addCompletion(cmd *cobra.Command) {
	if cmd.Flag("token-file") == nil || cmd.HasSubCommands() {
		return
	}
	for name, kind := range map[string]string{"region": "region", "model": "model", "fallback": "model", "key": "key"} {
		// This fails only if the command lacks the flag.
		_ = cmd.RegisterFlagCompletionFunc(name, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return completeName(cmd, kind, typed), cobra.ShellCompDirectiveNoFileComp
		})
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if kind := argumentKind(cmd, len(args)); kind != "" {
			return completeName(cmd, kind, typed), cobra.ShellCompDirectiveNoFileComp
		}
		return nil, cobra.ShellCompDirectiveDefault
	}
}

// argumentKind returns "region", "model" or "key" if the usage line has an existing one as its argument number i.
func argumentKind(cmd *cobra.Command, i int) string {
	words := strings.Fields(cmd.Use)[1:]
	if strings.HasSuffix(cmd.Use, "...") {
		i = min(i, len(words)-1)
	}
	switch {
	case i >= len(words):
		return ""
	case words[i] == "REGION", cmd.Name() == "region":
		return "region"
	case strings.Contains(words[i], "MODEL"), cmd.Name() == "model":
		return "model"
	case words[i] == "ID" && cmd.Name() != "create":
		return "key"
	default:
		return ""
	}
}

// completeName completes the last item of a comma-separated list. It omits names that a shell would interpret.
func completeName(cmd *cobra.Command, kind, typed string) (matches []string) {
	earlier := typed[:strings.LastIndex(typed, ",")+1]
	for _, name := range listNames(cmd, kind) {
		if strings.HasPrefix(earlier+name, typed) && shell.IsPlain(name) {
			matches = append(matches, earlier+name)
		}
	}
	slices.Sort(matches)
	return slices.Compact(matches)
}

// listNames returns the names of a kind that rhumb status or rhumb keys list shows, or none if that fails.
func listNames(cmd *cobra.Command, kind string) (names []string) {
	if kind == "key" {
		for _, k := range listQuietly[keylist.Key](cmd, "keys list", "keys", "as") {
			if k.State != "revoked" {
				names = append(names, k.ID)
			}
		}
		return names
	}
	all := listQuietly[adminapi.Region](cmd, "status")
	if kind == "region" {
		return mapSlice(all, func(r adminapi.Region) string { return r.ID })
	}
	for _, r := range all {
		for _, m := range r.Models {
			names = append(names, m.Name)
		}
	}
	return names
}

// listQuietly runs a command that prints a list. It passes on the admin flags of cmd, and the other named ones.
func listQuietly[T any](cmd *cobra.Command, command string, flags ...string) (list []T) {
	args := append(strings.Fields(command), "--output=json")
	for _, name := range append(flags, "admin", "token-file", "ca-file") {
		if cmd.Flags().Changed(name) {
			args = append(args, "--"+name, cmd.Flag(name).Value.String())
		}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	var out bytes.Buffer
	run(ctx, args, &out, io.Discard)
	_ = json.Unmarshal(out.Bytes(), &list) // a command that failed has printed no list
	return list
}
