package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

// This file has the notes below the table of regions. Each ends with a line break.

// regionNotes gives each text once, with the regions to which it applies.
type regionNotes map[string][]string

func (n regionNotes) add(text string, r *adminapi.Region) { n[text] = append(n[text], r.ID) }

func (n regionNotes) lines() []string {
	return mapSlice(slices.Sorted(maps.Keys(n)), func(text string) string { return fmt.Sprintf("In %s, %s.\n", mark.List(n[text]), text) })
}

// endpointNotes describes the addresses that are not up, and the regions whose measurements of clients are ignored.
func endpointNotes(all regionList) (lines []string) {
	doubts := regionNotes{}
	for _, r := range all {
		if r.Doubt != "" {
			doubts.add(r.Doubt, &r)
		}
		if r.LastingDrain && r.Heard == "not" { // it may have been removed
			continue
		}
		for _, a := range r.Addresses {
			if a.State != "up" {
				lines = append(lines, fmt.Sprintf("address %s of %s (%s) is %s; %s\n", a.Address, mark.Name(r.ID), a.Endpoint, a.State, a.Reason))
			}
		}
	}
	return append(lines, doubts.lines()...)
}

func aliasNotes(aliases map[string]string) []string {
	return mapSlice(slices.Sorted(maps.Keys(aliases)), func(name string) string {
		return mark.Name(name) + " is an alias, whose main target is " + mark.Name(aliases[name]) + ".\n"
	})
}

// followerNotes names the models whose figures stand for other names too.
func followerNotes(all regionList) []string {
	notes := regionNotes{}
	for _, r := range all {
		followers := map[string][]string{}
		for _, m := range r.Models {
			if m.Follows != "" {
				followers[m.Follows] = append(followers[m.Follows], m.Name)
			}
		}
		for leader, names := range followers {
			notes.add(fmt.Sprintf("the status of %s also stands for %s", mark.Name(leader), mark.List(names)), &r)
		}
	}
	return notes.lines()
}

// unprovenNotes names the models whose slots are a guess in any region, and says how to find them.
func unprovenNotes(all regionList) []string {
	var models []string
	for _, r := range all {
		for _, m := range r.Models {
			if m.Proven != nil && r.Heard != "not" {
				models = append(models, m.Name)
			}
		}
	}
	slices.Sort(models)
	models = slices.Compact(models)
	if len(models) == 0 {
		return nil
	}
	argument := "MODEL"
	if len(models) == 1 {
		argument = printable(shell.Word(models[0]))
	}
	return []string{fmt.Sprintf("The slots of %s are not yet known. Traffic finds them, and so does: rhumb drill load %s\n", mark.List(models), argument)}
}
