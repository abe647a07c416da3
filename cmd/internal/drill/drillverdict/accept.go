package drillverdict

import "github.com/rhumb-lb/rhumb/internal/text/shell"

// KeyPrefix begins the name by which an operator confirms to a game day that a bound key's clients will still reach its regions.
const KeyPrefix = "key:"

// AcceptFlag returns the flag that accepts a single copy, as it is written in a shell.
func AcceptFlag(name string) string { return "--accept " + shell.Word(name) }
